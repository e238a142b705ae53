package object

import (
	"errors"
	"sync"
	"time"
)

const (
	// maxThrottledReads limits the number of throttled reads that are remembered.
	maxThrottledReads = 1024
	// maxConnections is the number of uploads that one writer may have in flight while the store does not throttle.
	maxConnections = 8
	// maxDeleteConnections is the same limit for deletions.
	maxDeleteConnections = 16
	// halvingInterval is the least time between two reductions, so that requests that are throttled together count once.
	halvingInterval = time.Second
	// RegrowthInterval is the time without a throttled upload, or slow commits, for which writers regain one connection.
	RegrowthInterval = 5 * time.Second
)

// throttling tracks when the object store last throttled this node. It is safe for concurrent use.
//
// A store responds in the same way to every read of an object that has lost its read quorum. Fewer requests would not
// help that object, so a throttled read counts only once the same read has succeeded.
type throttling struct {
	mu    sync.Mutex
	last  time.Time
	reads map[requestKey]time.Time // when each read that has not succeeded since was throttled
	// withheld is the number of connections that writers had to do without at halvedAt.
	withheld int
	halvedAt time.Time
}

// requestKey identifies the attempts of one request.
type requestKey struct {
	op, name       string
	offset, length int64
}

func (t *throttling) record(key requestKey, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch throttled := errors.Is(err, ErrThrottled); {
	case throttled && (key.op == opPut || key.op == opDelete):
		t.last = time.Now()
		if time.Since(t.halvedAt) >= halvingInterval {
			t.withheld, t.halvedAt = maxConnections-max(t.connectionsLocked()/2, 1), t.last
		}
	case throttled:
		if t.reads == nil || len(t.reads) == maxThrottledReads {
			t.reads = make(map[requestKey]time.Time)
		}
		t.reads[key] = time.Now()
	case err == nil:
		if at := t.reads[key]; at.After(t.last) {
			t.last = at
		}
		delete(t.reads, key)
	}
}

// ThrottledWithin reports whether the object store throttled an attempt during the last d. Background work uses it to
// pause before retries stop hiding the throttling from clients. Reads that never succeed do not count.
func (m *Monitor) ThrottledWithin(d time.Duration) bool {
	m.throttling.mu.Lock()
	defer m.throttling.mu.Unlock()
	return !m.throttling.last.IsZero() && time.Since(m.throttling.last) < d
}

func (t *throttling) connectionsLocked() int {
	return maxConnections - max(t.withheld-int(time.Since(t.halvedAt)/RegrowthInterval), 0)
}

// Connections returns how many uploads one writer should have in flight, which is at least 1. The number halves when the
// store throttles an upload of this node, even if a retry succeeds, and then grows back linearly.
func (m *Monitor) Connections() int {
	m.throttling.mu.Lock()
	defer m.throttling.mu.Unlock()
	return m.throttling.connectionsLocked()
}

// DeleteConnections returns how many deletions should be in flight. It shrinks like Connections when the store throttles
// an upload or a deletion. Deletions are tracked apart, so that an object that always fails cannot slow down uploads.
func (m *Monitor) DeleteConnections() int {
	uploads := m.Connections()
	m.deleteThrottling.mu.Lock()
	defer m.deleteThrottling.mu.Unlock()
	return min(uploads, m.deleteThrottling.connectionsLocked()) * maxDeleteConnections / maxConnections
}
