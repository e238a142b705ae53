package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// unknownEnd stands for an end offset that is unknown because a leader is unavailable. A partition with an unknown end
// is read until the responding node has no more records.
const unknownEnd = int64(-1)

const (
	// pollRecords limits the records per Poll, which bounds the work between two progress checks.
	pollRecords = 2000
	// commitInterval is the time between commits while records are arriving.
	commitInterval = time.Second
	// pausedPollInterval is how often Poll is called to stay in the group while stdout is blocked.
	pausedPollInterval = 3 * time.Second
	// drainTimeout limits the final wait for the downstream program to process the output.
	drainTimeout = 2 * time.Second
	// leaveTimeout limits the final commit and the closing of the consumer, even after an interrupt.
	leaveTimeout = 5 * time.Second
	// probeTimeout limits a diagnostic request to the leaders.
	probeTimeout = 10 * time.Second
	// pollTimeout limits a single Poll or write, so that the end of a partition is detected even if no record arrives.
	pollTimeout = 100 * time.Millisecond
)

// session is one run of the consume command. It reads records, writes them to the sink, and commits those that the
// downstream program has processed.
type session struct {
	job    *Job
	logf   func(format string, args ...any)
	client *client.Client
	admin  *client.Admin
	sink   *lines.Sink

	consumer *client.Consumer
	// reading holds the partitions that are being read, and unfinished those of them that may not be at their ends yet.
	// They keep the work for each Poll independent of the number of partitions.
	reading, unfinished []client.TopicPartition
	// ends holds the offset at which reading stops in each partition, or unknownEnd. It is nil with --follow.
	ends map[int32]int64
	// rounds holds the partitions of a compacted topic whose ends may still have to move.
	rounds map[int32]*round
	// earlyStops holds the ends that are before the end of the log because the rest is unlikely to be in the time range.
	earlyStops map[int32]int64
	// short is what the output lacks. expired counts the deleted records that were ahead of the group, by partition.
	short   shortfall
	expired map[int32]int64
	// reached is the consumer's position in the last partition that was read without a known end.
	reached int64
	// continues is set while another consumer will read further partitions after the current one.
	continues bool
	// pending holds the last processed but uncommitted record of each partition. committed holds each partition's
	// committed offset, which is the next offset to read.
	pending   map[client.TopicPartition]client.Record
	committed map[client.TopicPartition]int64
	// buffered holds records that arrived while stdout was blocked. paused is set while the partitions are paused.
	buffered []client.Record
	paused   bool
	// callbackErr is the first error from a rebalance callback, which runs during a poll.
	callbackErr error
	// leaving is set once the session no longer waits for the downstream program.
	leaving bool
	// idleTimeout limits the wait for records from a partition that has unread records.
	idleTimeout time.Duration
	// lastPoll, lastRecords and lastCommit are when the session last polled, received records and committed.
	lastPoll, lastRecords, lastCommit time.Time
	// positionSum is the sum of the consumer's positions at the time lastSum.
	positionSum int64
	lastSum     time.Time
}

func isCanceled(err error) bool { return errors.Is(err, context.Canceled) }

// run creates a consumer and calls read. On every exit path, it commits the processed records and leaves the group.
func (r *session) run(ctx context.Context, cfg client.ConsumerConfig, read func() error) error {
	cfg.Group, cfg.Reset, cfg.ManualCommit, cfg.MaxPollRecords = r.job.Group, client.ResetNone, true, pollRecords
	cfg.Start, cfg.Isolation = client.LogStart, r.job.Isolation
	c, err := client.NewConsumer(r.client, cfg)
	if err != nil {
		return err
	}
	r.consumer = c
	r.lastRecords, r.lastPoll = time.Now(), time.Now()
	r.sink.Begin()
	if err = read(); err == nil {
		if !r.continues || r.sink.Full() {
			r.endExport()
		}
		err = r.awaitReader(ctx)
	}
	if ctx.Err() != nil {
		r.drain() // best effort: the downstream program may have been interrupted too
	}
	leaveCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	r.leaving = true
	leaveErr := errors.Join(r.commit(leaveCtx), c.Close(leaveCtx))
	switch {
	case ctx.Err() != nil && r.job.Follow:
		return leaveErr // an interrupt is the normal way to stop following
	case errors.Is(err, output.ErrStdoutClosed) && r.job.Group != "":
		err = r.earlyExitError()
	}
	return errors.Join(err, leaveErr)
}

// loop reads until the job is complete, the partitions are at their ends, or check fails.
func (r *session) loop(ctx context.Context, check func(context.Context) error) error {
	for !r.sink.Full() {
		if done, err := r.finished(ctx); done || err != nil {
			return err
		}
		records, err := r.next(ctx)
		if err == nil {
			err = r.deliver(ctx, r.job.inRange(r.beforeEnds(records)))
		}
		if err == nil {
			err = check(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// next returns the next records. It returns none if nothing arrives within pollTimeout.
func (r *session) next(ctx context.Context) ([]client.Record, error) {
	if records := r.buffered; len(records) > 0 {
		r.buffered = nil
		return records, nil
	}
	r.setPaused(false)
	return r.poll(ctx)
}

// poll fetches records from the consumer and handles recoverable errors.
func (r *session) poll(ctx context.Context) ([]client.Record, error) {
	timeoutCtx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	records, err := r.consumer.Poll(timeoutCtx)
	r.lastPoll = time.Now()
	switch {
	case err == nil && r.callbackErr == nil:
		r.lastRecords = r.lastPoll
		return records, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case r.callbackErr != nil: // The records may precede --from.
		return nil, r.callbackErr
	case errors.Is(err, context.DeadlineExceeded) && timeoutCtx.Err() != nil:
		r.noteSkipping()
		return nil, nil
	default:
		return nil, r.handlePollError(err)
	}
}

// handlePollError recovers from a Poll error if it can, and otherwise returns the error.
func (r *session) handlePollError(err error) error {
	if errors.Is(err, client.ErrMaxPollInterval) {
		r.logf("this member did not poll in time, so the group reassigned its partitions; records may be delivered twice")
		return nil
	}
	p, ok := errors.AsType[*client.PartitionError](err)
	if !ok {
		return err
	}
	offset, byOffset := r.job.From.Offset()
	at, _ := r.consumer.Position(p.TopicPartition) // skipDeleted reports an error.
	switch {
	case r.job.Group == "" && !r.job.Follow && p.TopicPartition != r.reading[0]:
		return nil // the partition's turn is over, so the error is from a prefetch beyond its end
	case errors.Is(err, client.ErrOffsetOutOfRange) && (!byOffset || r.job.Partial || at > offset):
		err = r.skipDeleted(p)
	case errors.Is(err, client.ErrOffsetOutOfRange) && logStartOf(p) > offset:
		return fmt.Errorf("%w; add --partial to start at the log start offset", p.Err)
	case r.job.Partition != nil || byOffset:
		return p.Err
	}
	if errors.Is(err, client.ErrNotOwned) {
		return nil // the partition was revoked in the meantime
	}
	return err
}

// logStartOf returns the log start offset that an error reports, or 0.
func logStartOf(p *client.PartitionError) (start int64) {
	if e, ok := errors.AsType[*client.Error](p.Err); ok {
		start, _ = strconv.ParseInt(e.Metadata["log_start_offset"], 10, 64)
	}
	return start
}

// skipDeleted seeks to the log start offset if the partition's position is below it.
func (r *session) skipDeleted(p *client.PartitionError) error {
	at, err := r.consumer.Position(p.TopicPartition)
	if err != nil {
		return err
	}
	start := logStartOf(p)
	if start <= max(at, 0) {
		return p
	}
	r.logf("partition %d: records %d to %d were deleted; resuming at %d", p.Partition, at, start-1, start)
	missed := start
	if end, ok := r.ends[p.Partition]; ok && end != unknownEnd {
		missed = min(start, end)
	}
	r.short.deleted += max(missed-at, 0)
	return r.consumer.Seek(p.TopicPartition, start)
}

// deliver writes records to the sink, and periodically commits the processed ones.
func (r *session) deliver(ctx context.Context, records []client.Record) error {
	if len(records) == 0 {
		if err := r.sink.Write(0); err != nil { // detect a closed stdout even if there is nothing to write
			return err
		}
	}
	for i := range records {
		if r.sink.Full() {
			break
		}
		if err := r.sink.Add(ctx, &records[i]); err != nil {
			return errors.Join(err, r.flush(ctx))
		}
		if r.sink.Unwritten() >= lines.BufferBytes {
			if err := r.flush(ctx); err != nil {
				return err
			}
		}
	}
	if r.job.Follow && !r.sink.Full() {
		r.sink.Release() // the next record may never come
	}
	return r.flush(ctx)
}

// writeRest writes what the sink still holds after a failure.
func (r *session) writeRest(ctx context.Context) {
	r.sink.Release()
	for r.sink.Unwritten() > 0 && ctx.Err() == nil {
		if r.sink.Write(pollTimeout) != nil {
			return // the caller reports the first failure
		}
	}
}

// flush writes all buffered output. It keeps committing and polling while it waits, so that a slow downstream program
// does not stall the group.
func (r *session) flush(ctx context.Context) error {
	for r.sink.Unwritten() > 0 {
		if err := r.sink.Write(pollTimeout); err != nil {
			return err
		}
		if err := r.keepAlive(ctx); err != nil {
			return err
		}
		r.lastRecords = time.Now() // time spent blocked on stdout is not idle time
	}
	return r.keepAlive(ctx)
}

// awaitReader waits until all output is written. If offsets are being committed, it also waits until the downstream
// program has processed the output.
func (r *session) awaitReader(ctx context.Context) error {
	for !r.sink.Drained() {
		if err := r.sink.Write(lines.ExitGrace / 2); err != nil && !r.sink.Drained() {
			return err
		}
		if err := r.keepAlive(ctx); err != nil {
			return err
		}
	}
	return nil
}

// drain waits briefly for the downstream program before partitions are revoked or the command exits.
func (r *session) drain() {
	for start := time.Now(); !r.sink.Drained() && time.Since(start) < drainTimeout; {
		if r.sink.Write(lines.ExitGrace/2) != nil {
			return // the next write returns the same error
		}
	}
}

// keepAlive does the periodic work that must continue while stdout is blocked: it commits offsets, and polls so that
// the member takes part in rebalances.
func (r *session) keepAlive(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r.collectProcessed()
	if time.Since(r.lastCommit) >= commitInterval {
		if err := r.commit(ctx); err != nil {
			return err
		}
	}
	if r.job.Group == "" || time.Since(r.lastPoll) < pausedPollInterval {
		return nil
	}
	r.setPaused(true)
	records, err := r.poll(ctx)
	r.buffered = append(r.buffered, records...) // newly assigned partitions are not paused yet
	return err
}

// setPaused pauses or resumes all partitions. While they are paused, Poll handles rebalances but returns no records.
func (r *session) setPaused(paused bool) {
	if !paused && !r.paused {
		return
	}
	set := r.consumer.Resume
	if paused {
		set = r.consumer.Pause
	}
	r.paused = paused
	for _, tp := range r.consumer.Assignment() {
		_ = set(tp) // the partition may have been revoked
	}
}

// collectProcessed adds the records that the downstream program has processed to the pending commit.
func (r *session) collectProcessed() {
	for _, rec := range r.sink.TakeProcessed() {
		r.pending[client.TopicPartition{Topic: rec.Topic, Partition: rec.Partition}] = rec
	}
}

// commit commits the processed records. It skips a partition that has moved to another member. That member resumes from
// the last committed offset.
func (r *session) commit(ctx context.Context) error {
	r.collectProcessed()
	records := slices.Collect(maps.Values(r.pending))
	for len(records) > 0 {
		err := r.consumer.CommitRecords(ctx, records...)
		if err == nil {
			break
		}
		p, ok := errors.AsType[*client.PartitionError](err)
		if !ok || !errors.Is(err, client.ErrNotOwned) {
			return err
		}
		// CommitRecords stops at the first partition that has moved. The records before it go to the back, so that the
		// retries together check each record only about twice, even if thousands of partitions have moved.
		i := slices.IndexFunc(records, func(rec client.Record) bool { return rec.Partition == p.Partition })
		records = append(records[i+1:], records[:i]...)
		delete(r.pending, p.TopicPartition)
		r.logf("partition %d moved to another member before its offset was committed; records may be delivered twice", p.Partition)
	}
	for tp, rec := range r.pending {
		r.committed[tp] = rec.Offset + 1
	}
	// A cleared map would keep its size, and each later commit would iterate over all of it.
	r.pending, r.lastCommit = make(map[client.TopicPartition]client.Record), time.Now()
	return nil
}

// startAt seeks to the offsets in starts. A partition without an entry starts at the group's committed offset, or else
// at its log start offset. The positions set by --from are committed, so that the next run starts there even if this
// run reads nothing.
func (r *session) startAt(ctx context.Context, tps []client.TopicPartition, starts map[int32]int64) error {
	offsets := make(map[client.TopicPartition]client.Committed)
	for _, tp := range tps {
		at, ok := starts[tp.Partition]
		if !ok {
			continue
		}
		if err := r.consumer.Seek(tp, at); err != nil {
			return err
		}
		offsets[tp] = client.Committed{Offset: at}
	}
	if r.job.Group == "" || len(offsets) == 0 {
		return nil
	}
	return r.consumer.CommitOffsets(ctx, offsets)
}

// earlyExitError returns the error for a downstream program that exited early. The message lists the committed offsets.
func (r *session) earlyExitError() error {
	var parts []string
	for _, tp := range slices.SortedFunc(maps.Keys(r.committed), func(a, b client.TopicPartition) int { return int(a.Partition - b.Partition) }) {
		parts = append(parts, fmt.Sprintf("partition %d up to offset %d", tp.Partition, r.committed[tp]-1))
	}
	summary := strings.Join(parts, ", ")
	switch {
	case len(parts) == 0:
		summary = "nothing"
	case len(parts) > 4:
		summary = fmt.Sprintf("offsets for %d partitions", len(parts))
	}
	return fmt.Errorf("stdout was closed early (group %s committed %s); use --max to limit the number of records", r.job.Group, summary)
}
