package share

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	maxReadBytes = 1 << 20
	// A plan ends after this many reads or bytes. It has then advanced the state, so the next plan gets further.
	maxPlanReads = 256
	maxPlanBytes = 16 << 20
	// planPatience is how long a plan that has records goes on to look for more.
	planPatience = 100 * time.Millisecond
	// Plans pass over the admitted records for a while after one of them could not be read. The pause starts short,
	// because a read from a healthy bucket can also outlast an impatient fetch.
	minRetryPause = 50 * time.Millisecond
	maxRetryPause = 2 * time.Second
)

// readHints is what a plan leaves to the next one.
type readHints struct {
	recordBytes int
	// Until skipUntil, plans start at skipTo. An old record in an unreachable bucket must not hold up the new ones.
	skipTo    int64
	skipUntil time.Time
	// skipPause doubles while the reads at failedOffset keep failing.
	skipPause    time.Duration
	failedOffset int64
	// sparse lists the records of the last sparse batch, which is identified by its base offset and its CRC.
	sparse     offsetSet
	sparseBase int64
	sparseCRC  uint32
	// undatedEnd is the end offset of the last batch that was found to have no due time.
	undatedEnd int64
}

func (h *readHints) skipAfterFailure(offset, next int64, now time.Time) {
	if offset != h.failedOffset {
		h.failedOffset, h.skipPause = offset, 0
	}
	h.skipPause = min(max(2*h.skipPause, minRetryPause), maxRetryPause)
	h.skipTo, h.skipUntil = next, now.Add(h.skipPause)
}

// plan chooses the records for one fetch, in the order of their offsets. It repeats these steps:
//
//  1. Read at the lowest ready offset, or else at the next offset.
//  2. Discard the admitted records that the read shows to be gone.
//  3. Pick the ready records of the batches, and admit further batches as needed.
//
// The queue's lock is not held while batches are read or decoded. The turn keeps others from locking the picked records.
type plan struct {
	queue *queue
	req   *AcquireRequest
	draft *draft
	// cursor is the offset below which the plan picks no more.
	cursor int64
	// The plan is complete with wanted records, but may take up to limit to finish a batch.
	wanted, limit int
	throttled     bool
	// effort doubles with each admission, so that a plan passes many delayed or blocked records in few steps.
	effort int

	picked         offsetSet
	batches        []record.Batch
	records, bytes int
	// buffers has the memory of the batches.
	buffers buffers.Lease
}

func (pl *plan) complete() bool { return pl.records >= pl.wanted }

func (pl *plan) lowerLimit(n int) { pl.limit, pl.wanted = min(pl.limit, n), min(pl.wanted, n) }

func (pl *plan) startLocked() error {
	q := pl.queue
	pl.draft, pl.effort, pl.limit = q.draft, 1, q.fairShareLocked(pl.req.Session)
	if pl.wanted = min(pl.req.MaxRecords, pl.limit); !pl.req.WholeBatches {
		pl.limit = pl.wanted
	}
	if h := &q.reads; q.now.Before(h.skipUntil) && q.hasRecordsLocked(h.skipTo, pl.req.maxRisk()) {
		pl.cursor = min(h.skipTo, q.draft.next)
	}
	return nil
}

func (pl *plan) run(ctx context.Context) error {
	if err := pl.queue.do(pl.startLocked); err != nil {
		return err
	}
	reads, bytes := 0, 0
	readWhile := func(ctx context.Context, more func() bool) error {
		for ; !pl.complete() && reads < maxPlanReads && bytes < maxPlanBytes && more(); reads++ {
			n, err := pl.advance(ctx)
			if err != nil {
				return err
			}
			bytes += n
		}
		return nil
	}
	if err := readWhile(ctx, func() bool { return pl.records == 0 }); err != nil || pl.complete() {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, planPatience)
	defer cancel()
	// The plan has records to deliver, so it leaves an error for the next plan to report.
	_ = readWhile(ctx, func() bool { return ctx.Err() == nil && bytes-pl.bytes < max(pl.req.MaxBytes, maxReadBytes) })
	return nil
}

// advance makes one read, and returns its size.
func (pl *plan) advance(ctx context.Context) (int, error) {
	q := pl.queue
	var r *reading
	err := q.doWith(pl.draft, func() error {
		err := cmp.Or(pl.discardDeletedLocked(), q.passInheritedLocked())
		r = pl.nextReadLocked()
		return err
	})
	if err != nil || r == nil {
		pl.lowerLimit(pl.records)
		return 0, err
	}
	r.Buffers = &pl.buffers
	defer pl.freeUnused(pl.buffers.Len(), len(pl.batches))
	if err := r.run(ctx, q.term.cfg.Node); err != nil {
		return 0, q.doWith(pl.draft, func() error {
			if r.Offset < q.logStart { // Retention has overtaken the read.
				return nil
			}
			if r.Offset < q.draft.next && pl.records == 0 && !errors.Is(ctx.Err(), context.Canceled) {
				q.reads.skipAfterFailure(r.Offset, q.draft.next, q.now)
			}
			return err
		})
	}
	if len(r.batches) > 0 {
		q.reads.recordBytes = r.bytes/r.records + 1
	}
	return r.bytes, pl.use(r)
}

// freeUnused frees the buffers of the last read unless it has added a batch. The arguments are the counts from before it.
func (pl *plan) freeUnused(held, batches int) {
	if len(pl.batches) == batches {
		pl.buffers.Truncate(held)
	}
}

// discardDeletedLocked applies retention early if the plan would otherwise read below the log start offset.
func (pl *plan) discardDeletedLocked() error {
	if q := pl.queue; q.draft.next < q.logStart || q.draft.hasReady(0, q.logStart) {
		return q.discardDeletedLocked()
	}
	return nil
}

// nextReadLocked returns nil if there is nothing more to read.
func (pl *plan) nextReadLocked() *reading {
	q, missing := pl.queue, pl.wanted-pl.records
	from, to := q.draft.next, int64(0)
	for _, c := range q.readyLocked(pl.cursor, q.end, pl.req.maxRisk()) {
		if missing == 0 || to > 0 && c.first()-to > 4*pageOffsets { // Distant records get a read of their own.
			break
		}
		c = c.lowest(missing)
		from, to, missing = min(from, c.first()), c.end(), missing-c.size()
	}
	if to == 0 && !q.admissibleLocked() {
		return nil
	}
	sequential := to == 0 || to == q.draft.next && missing > 0
	offsets := max(to-from, 0)
	if sequential {
		offsets += int64(missing * pl.effort)
	}
	r := q.newReadingLocked(from)
	r.MaxBytes, r.Sequential = int(min(offsets*int64(q.reads.recordBytes)+1, maxReadBytes)), sequential
	if pl.effort == 1 {
		r.MaxBytes = min(r.MaxBytes, max(pl.req.MaxBytes-pl.bytes, 1))
	}
	return r
}

// use picks records from the batches of a read.
func (pl *plan) use(r *reading) error {
	q := pl.queue
	for i := range r.batches {
		r.batches[i].listRecords(&q.reads)
	}
	pl.cursor = max(pl.cursor, r.Offset)
	var next *admission
	for {
		err := q.doWith(pl.draft, func() error {
			var err error
			if next == nil {
				err = pl.discardMissingLocked(r)
			} else {
				err = q.admitLocked(next)
			}
			if next = nil; err != nil {
				return err
			}
			if pl.pickLocked(r); !pl.complete() && q.draft.next < r.end && q.admissibleLocked() {
				next = q.newAdmissionLocked((pl.wanted - pl.records) * pl.effort)
				next.hints = &q.reads
				pl.effort = min(2*pl.effort, 1<<14)
			}
			return nil
		})
		if err != nil || next == nil {
			return err
		}
		if err := next.scan(r); err != nil {
			if pl.records == 0 {
				return err
			}
			pl.lowerLimit(pl.records)
			return nil // The plan has records to deliver, so it leaves the error for the next plan to report.
		}
	}
}

// discardMissingLocked settles the admitted offsets at which a read has found no record to deliver.
func (pl *plan) discardMissingLocked(r *reading) error {
	if err := pl.discardDeletedLocked(); err != nil {
		return err
	}
	if r.lost {
		return pl.queue.discardLostLocked(r.Offset, r.end)
	}
	var removed, invisible offsetSet
	at := r.Offset
	for _, b := range r.batches {
		pl.draft.collectWaiting(&removed, at, b.BaseOffset(), nil)
		if at = max(at, b.BaseOffset()); !b.visible {
			pl.draft.collectWaiting(&invisible, at, b.NextOffset(), nil)
		} else if b.present != nil {
			pl.draft.collectWaiting(&removed, at, b.NextOffset(), b.present)
		}
		at = b.NextOffset()
	}
	pl.draft.collectWaiting(&removed, at, r.end, nil)
	if expired := pl.queue.expired(); len(removed) > 0 && len(expired) > 0 { // The next step skips what this one has settled.
		if err := pl.queue.discardLocked(causeRetention, pl.draft.waitingIn(removed.ranges().Intersect(expired))); err != nil {
			return err
		}
	}
	return cmp.Or(pl.queue.discardLocked(causeCompaction, removed), pl.queue.discardLocked(causeInvisible, invisible))
}

// pickLocked picks from the admitted part of a read.
func (pl *plan) pickLocked(r *reading) {
	end := min(r.end, pl.draft.next)
	for _, b := range r.batchesFrom(pl.cursor) {
		if pl.complete() || b.BaseOffset() >= end {
			break
		}
		if b.visible {
			pl.pickBatchLocked(b, min(b.NextOffset(), end))
		}
	}
	pl.cursor = max(pl.cursor, end)
}

func (pl *plan) pickBatchLocked(b batch, end int64) {
	included := len(pl.batches) > 0 && pl.batches[len(pl.batches)-1].NextOffset() > b.BaseOffset()
	for pg, c := range pl.queue.readyLocked(max(pl.cursor, b.BaseOffset()), end, pl.req.maxRisk()) {
		if b.present != nil {
			c.mask &= b.present.mask(c.page)
		}
		if !included && pl.records > 0 && pl.bytes+len(b.Batch) > pl.req.MaxBytes {
			pl.lowerLimit(pl.records)
		}
		if pl.req.Ahead {
			pl.stopBefore(pg, c, func(s status) bool { return s.deliveries > 0 })
		}
		pl.throttleLocked(pg, c)
		c = c.lowest(pl.limit - pl.records)
		pl.picked.add(c)
		if pl.records += c.size(); c.mask != 0 && !included {
			pl.batches, pl.bytes, included = append(pl.batches, b.Batch), pl.bytes+len(b.Batch), true
		}
		if pl.records >= pl.limit {
			return
		}
	}
}

// throttleLocked lowers the limit so that a record that crashes its consumer condemns no others. Once suspect records have
// used half of their deliveries, they are kept apart from the rest. Each further delivery is half as large as the one
// before, and the last one has a single record.
func (pl *plan) throttleLocked(pg *page, c chunk) {
	limit := pl.queue.config.DeliveryLimit
	final := func(s status) bool { return pl.queue.riskLocked(s) == Isolated }
	late := func(s status) bool { return final(s) || !s.orderly && int(s.deliveries) >= max(2, limit-limit/2) }
	if c.mask == 0 {
		return
	}
	if first := pg.statusAt(c.first()); pl.records == 0 && !pl.req.Accompanied && late(first) {
		pl.throttled = true
		if pl.lowerLimit(max(int(first.deliverySize)/2, 1)); final(first) {
			pl.lowerLimit(1)
			return
		}
	}
	pl.stopBefore(pg, c, func(s status) bool { return final(s) || late(s) != pl.throttled })
}

// stopBefore ends the plan before the first of some records that matches.
func (pl *plan) stopBefore(pg *page, c chunk, matches func(status) bool) {
	if apart := c.mask & pg.where(matches); apart != 0 {
		pl.lowerLimit(pl.records + c.within(0, chunk{c.page, apart}.first()).size())
	}
}
