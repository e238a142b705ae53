package object

import (
	"errors"
	"sync"
	"time"
)

// maxThrottledReads limits the number of throttled reads that are remembered.
const maxThrottledReads = 1024

// throttling tracks when the object store last throttled this node. It is safe for concurrent use.
//
// A store responds in the same way to every read of an object that has lost its read quorum. Fewer requests would not
// help that object, so a throttled read counts only once the same read has succeeded.
type throttling struct {
	mu    sync.Mutex
	last  time.Time
	reads map[requestKey]time.Time // when each read that has not succeeded since was throttled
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
	case throttled && key.op == opPut:
		t.last = time.Now()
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
