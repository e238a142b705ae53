package shard

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/cputime"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// viewOf returns a function that returns metadata with the given topics.
func viewOf(tb testing.TB, topics ...string) func() *fsm.View {
	tb.Helper()
	m := newMetadata(tb, 1, 0)
	for i, name := range topics {
		m.do(tb, &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
			Name: name, Uuid: fmt.Appendf(nil, "%016d", i+1), Partitions: 1,
		}}})
	}
	return m.View
}

// appendInstrumentation runs the metrics and tracing code of an append on the leader, with tracing disabled.
type appendInstrumentation struct {
	metrics  *Metrics
	tracer   tracing.Tracer
	proposer proposer
	batches  []AppendBatch
	requests []*request
}

func newAppendInstrumentation(tb testing.TB, batches int) *appendInstrumentation {
	tb.Helper()
	m := NewMetrics(prometheus.NewRegistry())
	m.SyncTopics(viewOf(tb, "orders"))
	s := &appendInstrumentation{metrics: m, requests: []*request{{}}}
	for range batches {
		s.batches = append(s.batches, AppendBatch{Topic: "orders", Data: plainBatch(tb, 240, "v"), PayloadBytes: 240})
	}
	return s
}

func (s *appendInstrumentation) instrument(ctx context.Context) {
	start, r := monotonicNow(), s.requests[0]
	_, r.span = s.tracer.Child(ctx, "append")
	if r.span.IsRecording() {
		panic("tracing is off")
	}
	r.counts = s.metrics.countBatches(r.single[:0], s.batches)
	origin := trace.SpanContextFromContext(ctx)
	s.proposer.markProposed(s.requests)
	for _, r := range s.requests { // as traceCommit does
		if r.span.IsRecording() {
			panic("tracing is off")
		}
	}
	for _, c := range r.counts {
		c.countCommitted()
	}
	took := monotonicNow() - start
	for _, c := range r.counts {
		c.observeLatency(took, origin)
	}
	tracing.End(r.span, nil)
}

func TestInstrumentationAllocatesNothing(t *testing.T) {
	ctx := context.Background() // the context that a produce stream passes
	one, many := newAppendInstrumentation(t, 1), newAppendInstrumentation(t, 16)
	require.Zero(t, testing.AllocsPerRun(1000, func() { one.instrument(ctx) }))
	require.LessOrEqual(t, testing.AllocsPerRun(1000, func() { many.instrument(ctx) }), 1.0, "an append with many batches may allocate once")
	require.InDelta(t, 1001*240, one.metrics.seriesFor("orders").sizes.Sum(), 0)
	require.InDelta(t, 1001*16*240, many.metrics.seriesFor("orders").sizes.Sum(), 0)
}

// A write to a topic that is deleted or not yet known leaves no series after the next SyncTopics.
func TestDeletedTopicSeriesAreRemoved(t *testing.T) {
	reg := prometheus.NewRegistry()
	m := NewMetrics(reg)
	for range 2 {
		m.SyncTopics(viewOf(t, "orders"))
		before, err := testutil.GatherAndCount(reg)
		require.NoError(t, err)
		late := batchCounts{series: m.seriesFor("deleted"), records: 1}
		require.Same(t, late.series, m.seriesFor("deleted"))
		m.SyncTopics(viewOf(t, "orders"))
		late.countCommitted()
		after, err := testutil.GatherAndCount(reg)
		require.NoError(t, err)
		require.Equal(t, before, after)
	}
	early := m.seriesFor("new")
	m.SyncTopics(viewOf(t, "orders", "new"))
	require.Same(t, early, m.seriesFor("new"), "earlier counts must be kept")
}

// A topic that is created while SyncTopics works with an older view keeps its counts.
func TestSyncTopicsKeepsConcurrentlyCreatedTopic(t *testing.T) {
	m, before := NewMetrics(prometheus.NewRegistry()), viewOf(t, "orders")
	var wg sync.WaitGroup
	counted := make(chan struct{})
	m.SyncTopics(func() *fsm.View {
		wg.Go(func() {
			defer close(counted)
			m.seriesFor("new").sizes.Observe(1)
		})
		select {
		case <-counted:
		case <-time.After(100 * time.Millisecond): // the goroutine is blocked until SyncTopics returns
		}
		return before()
	})
	wg.Wait()
	m.SyncTopics(viewOf(t, "orders", "new"))
	require.InDelta(t, 1, m.seriesFor("new").sizes.Sum(), 0)
}

// BenchmarkInstrumentation measures the leader's instrumentation cost per batch, for appends of one batch and of many.
func BenchmarkInstrumentation(b *testing.B) {
	for name, batches := range map[string]int{"stored": 1, "storedInGroup": 16} {
		b.Run(name, func(b *testing.B) {
			s, ctx := newAppendInstrumentation(b, batches), context.Background()
			cputime.Bench(b, batches, func() { s.instrument(ctx) })
		})
	}
}
