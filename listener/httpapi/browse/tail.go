package browse

import (
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// confirmInterval is how often a waiting reader queries the leaders, in case this node's replicas are cut off.
	confirmInterval = 5 * time.Second
	// The pause between two rounds of a tail lets records accumulate into larger events.
	losslessPause = 20 * time.Millisecond
	sampledPause  = 200 * time.Millisecond
	// tailRoundBytes limits what a round reads, so that a filter that rarely matches cannot keep a round from ending and
	// the caller's quota from being applied. A round still reads at least one batch of each partition that is behind.
	tailRoundBytes = 16 << 20
	// checkpointInterval is how often a lossless tail reports that it has advanced without a match.
	checkpointInterval = 5 * time.Second
)

// TailRequest is a request to follow the end of a topic.
type TailRequest struct {
	Source
	Filter Filter
	// Cursor resumes an earlier tail, or continues a forward page. If it is empty, the tail starts at the end.
	Cursor string
	// MaxPerSecond limits the rate of returned records. If more arrive, the tail returns the newest and skips the
	// others without reading them. 0 means that the tail returns every record, and falls behind if it has to.
	MaxPerSecond int
}

// TailEvent is what one round of a tail has found.
type TailEvent struct {
	Records []Record
	// Skipped counts the offsets that were passed over because of MaxPerSecond, or whose records were deleted or lost.
	// They may include records that do not match the filter.
	Skipped int64
	// Unread has the skipped offsets that MaxPerSecond has left out, at most one range for each partition.
	Unread []UnreadRange
}

// UnreadRange is the offsets of a partition from From up to To.
type UnreadRange struct {
	Partition int32
	From, To  int64
}

// Tail follows the end of a topic. It is not safe for concurrent use.
type Tail struct {
	scope   *scope
	req     TailRequest
	offsets []int64
	// behind means that the last round did not reach the end.
	behind    bool
	confirmed time.Time // when the leaders were last queried
	// allowance is how many records MaxPerSecond allows as of refilled.
	allowance float64
	refilled  time.Time
}

// Tail positions a tail. Every record that is acknowledged afterward is returned by Next or counted as skipped.
func (b *Browser) Tail(ctx context.Context, req TailRequest) (*Tail, error) {
	if req.MaxPerSecond < 0 {
		return nil, reason.Invalid("max_per_second", "got %d; must not be negative", req.MaxPerSecond)
	}
	s, err := b.open(ctx, req.Source)
	if err != nil {
		return nil, err
	}
	var at cursor
	if req.Cursor != "" {
		at, _, err = s.resume(ctx, req.Cursor, Position{})
	} else if err = s.checkMergeable(); err == nil {
		at.offsets, _, err = s.locate(ctx, Position{Backward: true})
	}
	if err != nil {
		return nil, err
	}
	if at.backward || s.hasRange() {
		return nil, reason.Invalid("cursor", "belongs to a backward read, or to one with a time range")
	}
	now := time.Now()
	return &Tail{scope: s, req: req, offsets: at.offsets, behind: true, confirmed: now, allowance: float64(req.MaxPerSecond), refilled: now}, nil
}

// Cursor returns the cursor that resumes the tail after the last event.
func (t *Tail) Cursor() string {
	c := t.scope.newCursor(Position{})
	c.offsets = t.offsets
	return c.String()
}

// Next waits until there are new records or skipped ones. If a lossless tail advances for a while without finding any,
// Next returns an empty event, so that the client gets a newer cursor. The tail reads nothing between two calls, so a
// slow client costs no memory.
func (t *Tail) Next(ctx context.Context) (TailEvent, error) {
	started, from := time.Now(), slices.Clone(t.offsets)
	for {
		if err := t.wait(ctx); err != nil {
			return TailEvent{}, err
		}
		event, err := t.round(ctx)
		if err != nil {
			return TailEvent{}, err
		}
		checkpoint := t.req.MaxPerSecond == 0 && time.Since(started) >= checkpointInterval && !slices.Equal(from, t.offsets)
		if len(event.Records) > 0 || event.Skipped > 0 || checkpoint {
			t.scope.count(ctx, event.Records)
			return event, nil
		}
	}
}

// wait blocks until the next round is due.
func (t *Tail) wait(ctx context.Context) error {
	if !t.behind {
		d := losslessPause
		if rate := float64(t.req.MaxPerSecond); rate > 0 {
			d = max(sampledPause, time.Duration((1-t.allowance)/rate*float64(time.Second)))
		}
		if err := pause.For(ctx, d); err != nil {
			return err
		}
		if err := t.scope.reader.Await(ctx, t.scope.partitions(), t.offsets, confirmInterval); err != nil {
			return err
		}
	}
	return t.scope.reader.Throttle(ctx, minReadBytes)
}

func (t *Tail) round(ctx context.Context) (event TailEvent, err error) {
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
	defer cancel()
	confirm := time.Since(t.confirmed) >= confirmInterval
	if confirm {
		t.confirmed = time.Now()
	}
	offsets, bounds, err := t.scope.refresh(ctx, t.offsets, confirm)
	if err != nil {
		return event, err
	}
	t.offsets = offsets
	if t.req.MaxPerSecond > 0 {
		return t.sample(ctx, bounds)
	}
	lanes := t.scope.lanes(t.offsets, bounds, false)
	if event.Records, err = t.scope.browser.merge(ctx, &merge{filter: t.req.Filter, limit: MaxRecords, maxScanBytes: tailRoundBytes}, lanes); err != nil {
		return event, err
	}
	for i, l := range lanes {
		t.offsets[i] = l.position()
		event.Skipped += l.skipped()
	}
	t.behind = remaining(lanes) > 0
	return event, nil
}

// sample reads the new records backward until the allowance is used up, and skips the rest.
func (t *Tail) sample(ctx context.Context, bounds []fetch.Bounds) (event TailEvent, err error) {
	now, rate := time.Now(), float64(t.req.MaxPerSecond)
	t.allowance, t.refilled = min(t.allowance+now.Sub(t.refilled).Seconds()*rate, rate), now
	lanes := t.scope.lanes(t.offsets, bounds, false)
	for i, l := range lanes {
		l.backward = true
		t.offsets[i] = max(t.offsets[i], l.to)
		event.Skipped += max(bounds[i].Start-l.from, 0)
		l.from = max(l.from, bounds[i].Start)
	}
	m := &merge{filter: t.req.Filter, limit: int(min(max(t.allowance, 1), MaxRecords)), maxScanBytes: tailRoundBytes}
	if event.Records, err = t.scope.browser.merge(ctx, m, lanes); err != nil {
		return event, err
	}
	slices.Reverse(event.Records)
	for _, l := range lanes {
		event.Skipped += l.remaining() + l.skipped()
		if l.remaining() > 0 {
			event.Unread = append(event.Unread, UnreadRange{l.partition, l.from, l.to})
		}
	}
	t.allowance -= float64(len(event.Records))
	t.behind = false
	return event, nil
}
