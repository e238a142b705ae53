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

// Stats describes a share partition, even if nobody has consumed it yet.
func (l *Leader) Stats(ctx context.Context, key Key) (stats Stats, err error) {
	err = l.inspect(ctx, key, func(q *queue) { stats = q.statsLocked() })
	return stats, err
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
	d, nowMs := q.draft, q.now.UnixMilli()
	next := max(d.next, q.logStart)
	s := Stats{Counts: d.index.counts, Generation: d.generation, StartOffset: next, EndOffset: max(q.end, next), DeadLetterError: q.letters.failure}
	if d.unsettled > 0 {
		s.StartOffset = d.start()
	}
	oldestMs := nowMs
	if next < q.end {
		s.Ready += q.end - next
		s.Full = q.capacityLocked() == 0
		if d.head.offset == next && d.head.dueMs > 0 {
			oldestMs = min(oldestMs, d.head.dueMs)
		}
	}
	for pg, c := range d.inState(Ready, 0, d.next) {
		for _, sp := range pg.spans {
			if sp.mask&c.mask != 0 {
				oldestMs = min(oldestMs, sp.dueMs)
			}
		}
	}
	s.OldestDueAge = time.Duration(nowMs-oldestMs) * time.Millisecond
	return s
}

// Unsettled returns up to limit of the admitted records that are in a state, from an offset on.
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
	})
	return records, err
}

func (q *queue) describeLocked(pg *page, offset int64) Unsettled {
	s := pg.statusAt(offset)
	u := Unsettled{Offset: offset, State: Ready, Deliveries: int(s.deliveries)}
	for pg.summary.masks[u.State]&chunkOf(offset).mask == 0 {
		u.State++
	}
	if u.State == Delayed {
		u.DueMs = s.dueMs
	}
	if u.State == Locked {
		left := q.config.LockDuration
		if t := q.draft.timers[s.lock]; t != nil {
			left = t.deadlineOf(offset).Sub(q.now)
		}
		u.Holder, u.DueMs = q.draft.locks[s.lock].holder.GetName(), q.now.Add(left).UnixMilli()
	}
	return u
}
