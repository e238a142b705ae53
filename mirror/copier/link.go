package copier

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/streamhouse/streamhouse/fsm"
)

// These limits on the requests to one broker keep a broker that hangs from holding much of the memory.
const (
	fetchesPerBroker = 4
	checksPerBroker  = 16
)

// link is what the streams of one mirror share on a node.
type link struct {
	mirror                 *fsm.Mirror // only the fields that never change are valid
	interval               time.Duration
	throttle               *throttle
	bytes, records, errors prometheus.Counter

	mu           sync.Mutex
	brokers      map[int32]brokerSlots
	largestBatch int64
}

type brokerSlots struct{ fetches, checks *semaphore.Weighted }

func newLink(m *fsm.Mirror, all *metrics) *link {
	return &link{
		mirror: m, interval: time.Duration(m.Spec.GetIntervalMs()) * time.Millisecond, throttle: newThrottle(),
		bytes: all.bytes.WithLabelValues(m.Name), records: all.records.WithLabelValues(m.Name), errors: all.errors.WithLabelValues(m.Name),
		brokers: make(map[int32]brokerSlots),
	}
}

func (l *link) slots(broker int32) brokerSlots {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.brokers[broker]; !ok {
		l.brokers[broker] = brokerSlots{semaphore.NewWeighted(fetchesPerBroker), semaphore.NewWeighted(checksPerBroker)}
	}
	return l.brokers[broker]
}

// expectBatch notes that the source may send a batch of n bytes.
func (l *link) expectBatch(n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.largestBatch = max(l.largestBatch, n)
}

// responseBytes returns the most that a fetch of n bytes is expected to return.
func (l *link) responseBytes(n int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(n, l.largestBatch)
}
