package share

import (
	"context"
	"fmt"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// commit is the outcome of a queued step.
type commit struct {
	// drafted is what the step has done to the draft.
	drafted *result
	done    chan struct{} // closed when result and err are set
	result  *result
	err     error
}

// submitLocked queues a step of which only the operation is set, and applies it to the draft. The caller must flush.
func (q *queue) submitLocked(st *metav1.ShareStep) (*commit, error) {
	d := q.draft
	if d.sequence == 0 {
		if !q.caughtUp {
			return nil, errNotReady
		}
		st.StartOffset, st.Drops = d.next, d.drops.Proto()
	}
	st.CountDrops = q.accounts()
	st.Group, st.PartitionId, st.Generation, st.TimeMs = q.key.Group, q.key.PartitionID, d.generation, q.nowMs
	st.Previous, st.Sequence = d.sequence, q.term.nextSequence(d.sequence, q.now)
	if err := checkStep(st); err != nil { // In the log, such a step would stop every replica.
		return nil, fmt.Errorf("prepare a step of queue %q: %w", q.key.Group, err)
	}
	c := &commit{done: make(chan struct{})}
	err := q.term.cfg.Log.QueueStep(&metav1.ShardStep{Share: st}, func(res any, err error) {
		c.result, _ = res.(*result)
		c.err = err
		q.finish(d, st.GetSequence(), c)
	})
	if err != nil {
		return nil, err
	}
	d.inFlight++
	d.last = c
	c.drafted, err = d.apply(st)
	d.reindex(st.GetTimeMs())
	return c, err
}

// finish handles the outcome of a step.
func (q *queue) finish(d *draft, sequence uint64, c *commit) {
	defer close(c.done)
	if c.err == nil {
		q.term.cfg.Metrics.count(q.key.Group, &c.result.events)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	d.inFlight--
	if c.err != nil {
		d.failed, d.failedAt = true, time.Now()
	}
	if d == q.draft && !d.failed {
		q.startTimerLocked(sequence, 0)
		q.startLettersLocked()
	}
	q.notifyLocked()
}

// await flushes, and waits for the outcome of a step and thus of all steps before it. c may be nil.
func (l *Leader) await(ctx context.Context, c *commit) error {
	if c == nil {
		return nil
	}
	l.flushFor(c)
	return c.wait(ctx)
}

// flushFor flushes unless c is nil or finished. A needless flush could separate another request's steps.
func (l *Leader) flushFor(c *commit) {
	if c != nil && !c.finished() {
		l.Flush()
	}
}

func (c *commit) finished() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

func (c *commit) wait(ctx context.Context) error {
	if c.finished() { // A known outcome takes precedence over a canceled context.
		return c.err
	}
	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", errUnknownOutcome, ctx.Err())
	}
}

// unlockLocked queues a step that ends deliveries. It returns nil if there are none.
func (q *queue) unlockLocked(unlocks ...*metav1.ShareUnlock) (*commit, error) {
	if len(unlocks) == 0 {
		return nil, nil
	}
	c, err := q.submitLocked(&metav1.ShareStep{Operation: &metav1.ShareStep_Acknowledge{Acknowledge: &metav1.ShareAcknowledge{
		Unlocks: unlocks, DeliveryLimit: int32(q.config.DeliveryLimit),
		DeadLetters: q.writesLetters() || !q.caughtUp, // A stale view must not drop records.
		BackoffMs:   q.config.Backoff.Milliseconds(), BackoffMaxMs: q.config.BackoffMax.Milliseconds(),
	}}})
	for _, u := range unlocks {
		if t := q.draft.timers[u.GetLock()]; t != nil && q.draft.locks[u.GetLock()] == nil {
			t.Stop()
			delete(q.draft.timers, u.GetLock())
		}
	}
	return c, err
}

// discardLocked queues a step that settles records, if there are any.
func (q *queue) discardLocked(cause metav1.ShareDiscardCause, offsets offsetSet) error {
	if len(offsets) == 0 {
		return nil
	}
	_, err := q.submitLocked(&metav1.ShareStep{Operation: &metav1.ShareStep_Discard{Discard: &metav1.ShareDiscard{Cause: cause, Offsets: offsets.proto()}}})
	return err
}
