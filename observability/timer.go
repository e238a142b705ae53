package observability

import (
	"math"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/internal/tracing"
)

// A timer has timerBuckets finite buckets. Their upper bounds start at firstTimerBound, and double.
const (
	timerBuckets    = 16
	firstTimerBound = 250 * time.Microsecond
)

// timer is a histogram of durations whose exemplars are reported separately from its observations. Raft reports several
// durations for each entry, and the CPU's caches are cold by the next one. An observation therefore touches only two
// fields, whereas a Prometheus histogram follows pointers to several allocations. It is safe for concurrent use.
type timer struct {
	sumBits   atomic.Uint64 // a float64 of seconds
	counts    [timerBuckets + 1]atomic.Uint64
	exemplars [timerBuckets + 1]atomic.Pointer[prometheus.Exemplar] // the latest of each bucket
	desc      *prometheus.Desc
	created   time.Time
}

var _ prometheus.Collector = (*timer)(nil)

func timerBucket(seconds float64) int {
	return min(bits.Len64(uint64(max(math.Ceil(seconds/firstTimerBound.Seconds()), 1))-1), timerBuckets)
}

// Observe implements prometheus.Observer.
func (t *timer) Observe(seconds float64) {
	t.counts[timerBucket(seconds)].Add(1)
	for {
		old := t.sumBits.Load()
		if t.sumBits.CompareAndSwap(old, math.Float64bits(math.Float64frombits(old)+seconds)) {
			return
		}
	}
}

// addExemplar links a duration to a trace.
func (t *timer) addExemplar(seconds float64, traceID string) {
	t.exemplars[timerBucket(seconds)].Store(&prometheus.Exemplar{Value: seconds, Labels: prometheus.Labels{tracing.TraceLabel: traceID}, Timestamp: time.Now()})
}

// Describe implements prometheus.Collector.
func (t *timer) Describe(ch chan<- *prometheus.Desc) { ch <- t.desc }

// Collect implements prometheus.Collector.
func (t *timer) Collect(ch chan<- prometheus.Metric) {
	var exemplars []prometheus.Exemplar
	count, cumulative := uint64(0), make(map[float64]uint64, timerBuckets)
	for i := range t.counts {
		if count += t.counts[i].Load(); i < timerBuckets {
			cumulative[math.Ldexp(firstTimerBound.Seconds(), i)] = count
		}
		if e := t.exemplars[i].Load(); e != nil {
			exemplars = append(exemplars, *e)
		}
	}
	m, err := prometheus.NewConstHistogramWithCreatedTimestamp(t.desc, count, math.Float64frombits(t.sumBits.Load()), cumulative, t.created)
	if err == nil && len(exemplars) > 0 {
		m, err = prometheus.NewMetricWithExemplars(m, exemplars...)
	}
	if err != nil {
		m = prometheus.NewInvalidMetric(t.desc, err)
	}
	ch <- m
}
