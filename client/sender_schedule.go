package client

import (
	"cmp"
	"container/heap"
	"time"
)

// A sender can have thousands of queues with batches, most of which wait for Linger, a backoff or a response. It keeps
// them in a heap, ordered by the time at which each can next have something to do, and checks only those that are due.
// Whatever can make a queue ready earlier must call wakeLocked.

// schedule is a heap of queues. Queues that are due at the same time take turns.
type schedule []*queue

var _ heap.Interface = (*schedule)(nil)

// Len implements heap.Interface.
func (h *schedule) Len() int { return len(*h) }

// Less implements heap.Interface.
func (h *schedule) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	return cmp.Or(a.checkAt.Compare(b.checkAt), cmp.Compare(a.turn, b.turn)) < 0
}

// Swap implements heap.Interface.
func (h *schedule) Swap(i, j int) {
	s := *h
	s[i], s[j] = s[j], s[i]
	s[i].index, s[j].index = i, j
}

// Push implements heap.Interface.
func (h *schedule) Push(v any) {
	q, _ := v.(*queue)
	q.active, q.index = true, len(*h)
	*h = append(*h, q)
}

// Pop implements heap.Interface.
func (h *schedule) Pop() any {
	last := len(*h) - 1
	q := (*h)[last]
	q.active, (*h)[last] = false, nil
	*h = (*h)[:last]
	return q
}

// scheduleLocked makes the sender check q at the given time, after the other queues that are due by then.
func (s *sender) scheduleLocked(q *queue, at time.Time) {
	s.lastTurn++
	if q.checkAt, q.turn = at, s.lastTurn; q.active {
		heap.Fix(&s.active, q.index)
	} else {
		heap.Push(&s.active, q)
	}
}

// wakeLocked makes the queue's sender check it now, unless it has no batches and the sender knows that.
func (q *queue) wakeLocked() {
	if !q.active && q.empty() {
		return
	}
	if now := time.Now(); !q.active || q.checkAt.After(now) {
		q.sender.scheduleLocked(q, now)
	}
	q.sender.notify()
}

// step is the sender's next action. The sender sends batch, or waits if batch is nil.
type step struct {
	batch  *batch
	wait   time.Duration
	idle   bool
	failed []result
	// moved has the queues that are ready for the sender of their new shard.
	moved []*queue
}

// next chooses the next step and deactivates empty queues.
func (s *sender) next() step {
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	st, now := step{wait: leaderCheckInterval}, time.Now()
	for len(s.active) > 0 && st.batch == nil {
		q := s.active[0]
		if wait := q.checkAt.Sub(now); wait > 0 {
			st.wait = min(st.wait, wait)
			break
		}
		if q.empty() {
			heap.Pop(&s.active)
			continue
		}
		s.scheduleLocked(q, now.Add(s.checkLocked(q, now, &st)))
	}
	st.idle = len(s.inFlight) == 0 && len(s.active) == 0
	return st
}

// checkLocked adds the work that q has now to st, and returns the time until the next check.
func (s *sender) checkLocked(q *queue, now time.Time, st *step) time.Duration {
	left := q.oldest().createdAt.Add(s.p.cfg.DeliveryTimeout).Sub(now)
	if left < 0 && q.inFlight == 0 {
		st.failed = append(st.failed, q.collectResults(s.p.failHead(q, nil)...)...)
		return 0
	}
	wait := max(left, watchdogInterval) // watch handles batches that expire in flight
	if q.successor != nil {
		if q.inFlight == 0 {
			st.moved = append(st.moved, q)
		}
		return wait
	}
	if !s.readyLocked(q, now, &wait) {
		return wait
	}
	if q.producerID < 0 && s.p.producerID >= 0 {
		q.startEpoch(s.p.producerID, 0)
	}
	if q.producerID < 0 || q.needsNewEpoch {
		s.startInitProducerLocked(q)
		return wait
	}
	s.p.splitLocked(q, s.splitBytes)
	st.batch = q.sealed[q.sent]
	q.assignSequence(st.batch)
	q.sent++
	q.inFlight++
	if len(s.inFlight) == 0 {
		s.lastProgress = now
	}
	s.inFlight = append(s.inFlight, st.batch)
	return 0
}

// readyLocked reports whether q has a batch to send now. If q is waiting for a backoff or for Linger, readyLocked
// lowers *wait to the time that remains.
func (s *sender) readyLocked(q *queue, now time.Time, wait *time.Duration) bool {
	if q.failure != nil || q.initPending || q.inFlight >= maxInFlight || (q.needsNewEpoch && q.inFlight > 0) {
		return false
	}
	if d := q.notBefore.Sub(now); d > 0 {
		*wait = min(*wait, d)
		return false
	}
	if q.sent < len(q.sealed) {
		return true
	}
	if q.open == nil {
		return false
	}
	if d := q.due(s.p.cfg.Linger).Sub(now); d > 0 {
		*wait = min(*wait, d)
		return false
	}
	s.p.sealLocked(q)
	return true
}
