package share

import (
	"math"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// expiryRetryDelay is the wait before the leader tries again to end an expired lock.
const expiryRetryDelay = 250 * time.Millisecond

// lockTimer ends the deliveries of one lock. It may fire early, because a renewal does not reset it.
type lockTimer struct {
	*time.Timer
	deadline time.Time
	// renewed has the later deadlines of individual records.
	renewed map[int64]time.Time
}

func (t *lockTimer) deadlineOf(offset int64) time.Time {
	if deadline, ok := t.renewed[offset]; ok {
		return deadline
	}
	return t.deadline
}

// startTimerLocked gives a lock its full duration and some extra time, if the lock exists. An earlier leader may have
// renewed it under a newer config, so the longer duration applies.
func (q *queue) startTimerLocked(id uint64, extra time.Duration) {
	d := q.draft
	if l := d.locks[id]; l != nil {
		duration := extra + max(time.Duration(l.holder.GetDurationMs())*time.Millisecond, q.config.LockDuration)
		d.timers[id] = &lockTimer{deadline: time.Now().Add(duration), Timer: time.AfterFunc(duration, func() { q.expire(d, id) })}
	}
}

// renewLocked restarts the lock of some records. It never shortens one.
func (q *queue) renewLocked(id uint64, offsets offsetSet) {
	t, deadline := q.draft.timers[id], q.now.Add(q.config.LockDuration)
	if t == nil { // The lock has just ended, or its timer has yet to start.
		return
	}
	if t.renewed == nil {
		t.renewed = make(map[int64]time.Time)
	}
	for _, c := range offsets {
		for offset := range c.offsets {
			if deadline.After(t.deadlineOf(offset)) {
				t.renewed[offset] = deadline
			}
		}
	}
}

// expire ends the deliveries of a lock that are past their deadline.
func (q *queue) expire(d *draft, id uint64) {
	defer q.term.Flush()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.draft != d {
		return
	}
	err := q.refreshLocked()
	t := d.timers[id]
	if q.draft != d || t == nil {
		return
	}
	var expired offsetSet
	wait := time.Duration(math.MaxInt64)
	for _, c := range d.locks[id].offsets {
		for offset := range d.filter(c, heldBy(id)).offsets {
			if left := t.deadlineOf(offset).Sub(q.now); left > 0 {
				wait = min(wait, left)
			} else {
				expired.add(chunkOf(offset))
			}
		}
	}
	if err == nil && len(expired) > 0 {
		_, err = q.unlockLocked(&metav1.ShareUnlock{Lock: id, Offsets: expired.proto(), Outcome: outcomeExpired})
	}
	if err != nil {
		wait = expiryRetryDelay
	}
	if d.locks[id] != nil {
		t.Reset(wait)
	}
}
