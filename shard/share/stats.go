package share

import (
	"cmp"
	"context"
	"time"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// statsPeekTimeout limits how long Stats waits for a record's due time.
const statsPeekTimeout = 500 * time.Millisecond

func (c *Counts) add(other Counts) {
	c.Ready += other.Ready
	c.Locked += other.Locked
	c.Delayed += other.Delayed
	c.Blocked += other.Blocked
	c.Dead += other.Dead
}

// Stats describes a share partition, even if nobody has consumed it yet. The drops include what a reset to resetOffset would
// add, which is nothing for 0. Both come from one observation, so that no record is counted twice or not at all.
func (l *Leader) Stats(ctx context.Context, key Key, resetOffset int64) (stats Stats, err error) {
	err = l.inspect(ctx, key, func(q *queue) {
		if stats = q.statsLocked(); resetOffset == 0 {
			return
		}
		if n := q.countPassedLocked(resetOffset); n > 0 {
			stats.Drops.Skipped, stats.Drops.LastMs = stats.Drops.Skipped+n, q.nowMs
		}
	})
	return stats, err
}

// countPassedLocked counts the records that a reset to an offset would drop. Beyond the survey, each offset counts as a record.
// So do the unread ones that compaction has removed, because only their admission would count them otherwise.
func (q *queue) countPassedLocked(offset int64) int64 {
	n := q.draft.countUnsettledBelow(offset) + q.inherited.CountMissing(q.surveyEndLocked(), offset)
	if sv := q.currentSurveyLocked(); sv != nil {
		n += sv.countUnsettledBelow(offset) + sv.compacted.Within(q.firstUnreadLocked(), offset).Count()
	}
	return n
}

func (p *partition) countUnsettledBelow(offset int64) (n int64) {
	for pg := range p.pagesIn(p.order, 0, offset) {
		n += int64(chunk{pg.number, pg.unsettled}.within(0, offset).size())
	}
	return n
}

// inspect calls f under the lock of a queue, and waits until the state that f has seen is committed.
func (l *Leader) inspect(ctx context.Context, key Key, f func(*queue)) error {
	q, err := l.queue(key)
	if err != nil {
		return err
	}
	if !q.term.peeksFail.Load() && !q.peekWithin(ctx, statsPeekTimeout) {
		q.term.peeksFail.Store(true)
	}
	var last *commit
	err = q.do(func() error {
		f(q)
		last = q.draft.last
		return nil
	})
	return cmp.Or(err, l.await(ctx, last))
}

func (q *queue) statsLocked() Stats {
	d, nowMs := q.draft, q.nowMs
	next := q.firstUnreadLocked()
	s := Stats{
		Counts: d.index.counts, Generation: d.generation, StartOffset: q.inherited.Skip(next), EndOffset: max(q.end, next),
		Full: next < q.end && q.capacityLocked() == 0, DeadLetterError: q.letters.failure, Drops: d.drops.Max(q.saved.Drops),
		BehindTransaction: q.inherited.CountMissing(max(q.end, next), q.highWatermark),
	}
	if d.unsettled > 0 {
		s.StartOffset = d.start()
	}
	oldestMs := d.oldestReadyMs(nowMs, nil)
	sv := q.currentSurveyLocked()
	if sv != nil {
		s.add(sv.countsBehind(d.partition))
		oldestMs = sv.oldestReadyMs(oldestMs, d.partition)
	}
	if end := q.surveyEndLocked(); end == next && next < q.end && d.head.offset == next && d.head.dueMs > 0 {
		oldestMs = min(oldestMs, d.head.dueMs)
	}
	// The rest cannot be delivered soon if the records before it fill the partition, and most of them wait.
	rest := q.inherited.CountMissing(q.surveyEndLocked(), q.end)
	if known := s.Lag(); known >= int64(d.unsettled+q.capacityLocked()) && 2*(s.Ready+s.Locked) < known {
		s.Blocked += rest
	} else if s.Ready += rest; q.needsSurveyLocked() {
		s.Unexamined = rest
	}
	s.Blocked += s.BehindTransaction
	s.OldestDueAge = time.Duration(nowMs-oldestMs) * time.Millisecond
	return s
}

// oldestReadyMs returns the lowest of oldestMs and the times at which the ready records became due. It ignores the records
// that have a key of the earlier partition, which may be nil.
func (p *partition) oldestReadyMs(oldestMs int64, earlier *partition) int64 {
	for pg, c := range p.inState(Ready, 0, p.next) {
		c.mask &^= pg.withKeysOf(earlier, c.mask)
		for _, sp := range pg.spans {
			if sp.mask&c.mask != 0 {
				oldestMs = min(oldestMs, sp.dueMs)
			}
		}
	}
	return oldestMs
}

// Unsettled returns up to limit of the admitted and surveyed records that are in a state, from an offset on.
func (l *Leader) Unsettled(ctx context.Context, key Key, from int64, state State, limit int) (records []Unsettled, err error) {
	if state < AnyState || state > Dead {
		return nil, reason.Invalid("state", "unknown state %d", state)
	}
	err = l.inspect(ctx, key, func(q *queue) {
		for pg, c := range q.draft.inState(state, max(from, 0), q.draft.next) {
			for offset := range c.offsets {
				if len(records) >= limit {
					return
				}
				records = append(records, q.describeLocked(pg, offset))
			}
		}
		if sv := q.currentSurveyLocked(); sv != nil {
			records = sv.appendUnsettled(records, q.draft.partition, max(from, 0), state, limit)
		}
	})
	return records, err
}

// describe describes a record, except for its lock. masks has the records of its page in each State.
func describe(pg *page, offset int64, masks *[Dead + 1]uint64) Unsettled {
	s := pg.statusAt(offset)
	u := Unsettled{Offset: offset, State: Ready, Deliveries: int(s.deliveries)}
	for masks[u.State]&chunkOf(offset).mask == 0 {
		u.State++
	}
	if u.State == Delayed {
		u.DueMs = s.dueMs
	}
	return u
}

func (q *queue) describeLocked(pg *page, offset int64) Unsettled {
	s, u := pg.statusAt(offset), describe(pg, offset, &pg.summary.masks)
	if u.State == Locked {
		left := q.config.LockDuration
		if t := q.draft.timers[s.lock]; t != nil {
			left = t.deadlineOf(offset).Sub(q.now)
		}
		u.Holder, u.DueMs = q.draft.locks[s.lock].holder.GetName(), q.nowMs+left.Milliseconds()
	}
	return u
}
