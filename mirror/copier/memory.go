package copier

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
)

const (
	// maxObjectBytes is the size at which an object is uploaded before the interval ends.
	maxObjectBytes = 32 << 20
	// maxFetchBytes limits one fetch, and so does the share 1/fetchesPerLimit of the memory.
	maxFetchBytes   = 8 << 20
	fetchesPerLimit = 32
)

// memory limits the batches that all streams of a node hold. Reservations are served in order.
type memory struct {
	limit   int64
	free    *semaphore.Weighted
	used    prometheus.Gauge
	streams atomic.Int64

	mu     sync.Mutex
	excess int64 // in use, but not taken from free
}

func newMemory(limit int64, used prometheus.Gauge) *memory {
	return &memory{limit: limit, free: semaphore.NewWeighted(limit), used: used}
}

// objectBytes returns how much a stream may hold before it must upload.
func (m *memory) objectBytes() int64 { return min(maxObjectBytes, m.limit/2/max(m.streams.Load(), 1)) }

func (m *memory) fetchBytes() int64 { return min(maxFetchBytes, m.limit/fetchesPerLimit) }

// reserve waits for n bytes, but for at most half of the limit, and returns how many it has reserved.
func (m *memory) reserve(ctx context.Context, n int64) (int64, error) {
	n = min(n, m.limit/2)
	if err := m.free.Acquire(ctx, n); err != nil {
		return 0, err
	}
	m.used.Add(float64(n))
	return n, nil
}

// resize changes the size of a reservation. It never waits, because the memory is in use already.
func (m *memory) resize(from, to int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used.Add(float64(to - from))
	if m.excess += to - from; m.excess < 0 {
		m.free.Release(-m.excess)
		m.excess = 0
	} else if m.free.TryAcquire(m.excess) {
		m.excess = 0
	}
}

func (m *memory) release(n int64) { m.resize(n, 0) }
