package browse

import (
	"context"
	"maps"
	"math"
)

// bookmark is a place at which a search can resume a lane.
type bookmark struct {
	position int64 // as in lane.position
	time     int64 // the lane's time, with which the next rank starts
	examined int64 // the records before the place
}

// match is a matching record that a search has not sent yet.
type match struct {
	rank  rank
	track *track
	// before resumes the lane with this match.
	before bookmark
	// record is nil if it was dropped to save memory. It is then read again when it is due.
	record *Record
}

func (m *match) cost() int {
	if m.record == nil {
		return 0
	}
	return m.record.cost()
}

// track is a lane of a search, together with what the order needs to know about it.
type track struct {
	// farEnd is that of the lane before the request has met any deletion.
	farEnd int64

	// These fields belong to the goroutine that is advancing the track.
	lane *lane
	time int64
	// open holds the examined records whose times are not judged yet, and unranked the matches among them.
	open     []stamp
	unranked []*match
	// maxMatches is how many matches the next step may copy.
	maxMatches int
	// readBytes and offsets count what the steps have read.
	readBytes, offsets int64

	// These fields are guarded by Search.mu.
	busy bool
	// passed is the lane as of its last step.
	passed lane
	// frontier is the lowest rank that a further match can have, and next resumes the lane there.
	frontier rank
	next     bookmark
	// surplus resumes the lane at its first match beyond the limit, or is nil.
	surplus       *bookmark
	unrankedBytes int
}

func newTrack(l *lane, time int64) *track {
	t := &track{farEnd: l.farEnd(), lane: l, time: time}
	t.publish()
	return t
}

// publish copies the state of the lane to the fields that other goroutines read.
func (t *track) publish() {
	l := t.lane
	t.passed, t.next = *l, bookmark{l.position(), t.time, l.examined - int64(len(t.open))}
	t.passed.gaps = maps.Clone(l.gaps)
	if len(t.open) > 0 {
		t.next.position = l.positionOf(t.open[0].offset)
	}
	t.frontier = rank{t.time, l.partition, l.orderedPosition(t.next.position)}
}

// rest returns what remains of the lane at a bookmark. The caller must hold Search.mu.
func (t *track) rest(at bookmark) lane {
	l := t.passed
	if l.backward {
		l.to = at.position
		if l.to > t.farEnd+l.expired { // The deleted offsets stay in the cursor until a request reaches them.
			l.from, l.expired = t.farEnd, 0
		}
	} else {
		l.from = at.position
	}
	return l
}

// stride is the result of one step of a track.
type stride struct {
	ranked []*match
	// offsets counts the offsets that have left the lane, and hidden those of them that had no record to examine.
	offsets, hidden int64
	// added counts the offsets by which the lane was extended.
	added int64
	// matches also counts those that are not ranked yet.
	matches int
}

// advance takes one step, and ranks the matches whose horizon it has seen.
func (t *track) advance(ctx context.Context, s step) (stride, error) {
	l := t.lane
	before := *l
	skipped := l.skipped()
	if s.timeline != nil {
		s.timeline.start(t.open)
	}
	onRead := s.onRead
	s.onRead = func(ctx context.Context, bytes int) error {
		t.readBytes += int64(bytes)
		return onRead(ctx, bytes)
	}
	records, err := l.next(ctx, s)
	if err != nil {
		return stride{}, err
	}
	if l.backward { // A backward page has no end that it could miss, but a search has promised these records.
		l.expired += max(min(l.from, before.to)-before.from, 0)
	}
	out := stride{offsets: before.remaining() - l.remaining(), matches: len(records)}
	t.offsets += out.offsets
	out.hidden = out.offsets - (l.skipped() - skipped) - (l.examined - before.examined)
	out.added = l.extend()
	for _, r := range records {
		t.unranked = append(t.unranked, &match{
			rank: rank{partition: l.partition, offset: l.ordered(r.Offset)}, track: t, record: &r,
			before: bookmark{position: l.positionOf(r.Offset), examined: r.ordinal},
		})
	}
	levels := []level{{l.ordered(math.MaxInt64), math.MinInt64}} // A single lane needs no times.
	if s.timeline != nil {
		levels, t.open = s.timeline.finish(l, t.open)
	}
	n := 0
	for _, v := range levels {
		t.time = max(t.time, v.time)
		for ; n < len(t.unranked) && t.unranked[n].rank.offset <= l.ordered(v.offset); n++ {
			t.unranked[n].rank.time, t.unranked[n].before.time = t.time, t.time
		}
	}
	out.ranked, t.unranked = t.unranked[:n], append([]*match(nil), t.unranked[n:]...)
	return out, nil
}
