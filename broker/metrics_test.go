package broker

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestMetricsFollowTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		reg := prometheus.NewPedanticRegistry()
		f.metrics = NewMetrics(reg)
		errorSeries := func() int { return testutil.CollectAndCount(f.metrics.producerErrors) }
		require.Equal(t, len(producerErrorTypes), errorSeries(), "the series without a topic exist from the start")

		done := make(chan error, 1)
		ctx, cancel := context.WithCancel(t.Context())
		go func() { done <- f.Run(ctx) }()
		synctest.Wait()
		topic := f.Meta.CreateTopic(t, "t", 1, nil)
		require.NoError(t, pause.For(t.Context(), 2*syncDelay))
		synctest.Wait()
		require.Equal(t, 3*len(producerErrorTypes), errorSeries(), "expected series for the empty label and the topics pad and t")
		require.Equal(t, 3*len(consumerErrorTypes), testutil.CollectAndCount(f.metrics.consumerErrors))
		require.Equal(t, 3, testutil.CollectAndCount(f.metrics.consumerRecords))

		f.write(t, "0", "1")
		f.join(t)
		require.NoError(t, f.reader.Read(t.Context(), fetch.Read{Topic: "t", Group: "g"}, func(r *fetch.ReadResult) (int64, int, error) { return r.HighWatermark, 2, nil }))
		synctest.Wait()
		require.InDelta(t, 2, testutil.ToFloat64(f.metrics.consumerRecords.WithLabelValues("t", "g")), 0)
		f.CountProduceError("t", routing.NoLeader(1, nil))
		f.CountProduceError("nope", locate.TopicNotFound("nope"))
		f.CountConsumeError("t", "g", fetch.OutOfRange(1, 2, 3))
		f.CountConsumeError("nope", "a b", locate.TopicNotFound("nope"))
		require.InDelta(t, 1, testutil.ToFloat64(f.metrics.producerErrors.WithLabelValues("t", typeUnavailable)), 0)
		require.InDelta(t, 1, testutil.ToFloat64(f.metrics.producerErrors.WithLabelValues("", typeNotFound)), 0)
		require.InDelta(t, 1, testutil.ToFloat64(f.metrics.consumerErrors.WithLabelValues("t", "g", typeOutOfRange)), 0)
		require.InDelta(t, 1, testutil.ToFloat64(f.metrics.consumerErrors.WithLabelValues("", "", typeNotFound)), 0)

		f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{Name: "t", Uuid: topic.UUID[:], TimeMs: 9}}})
		require.NoError(t, pause.For(t.Context(), 2*syncDelay))
		synctest.Wait()
		require.Equal(t, 2*len(producerErrorTypes), errorSeries())
		require.Equal(t, 2, testutil.CollectAndCount(f.metrics.consumerRecords))
		cancel()
		require.NoError(t, <-done)
	})
}

func TestGroupSeriesAreLimited(t *testing.T) {
	m := NewMetrics(nil)
	m.addTopic("t", brokertest.ViewOf(t, "t"))
	name := func(i int) string { return fmt.Sprintf("g%d", i) }
	for i := range maxGroupSeries + 10 {
		m.count("t", name(i), 1, "")
	}
	require.Equal(t, 2, testutil.CollectAndCount(m.consumerRecords), "only the series without a group exist until the groups are resolved")
	for i := range maxGroupSeries + 10 {
		m.resolve(name(i), true)
	}
	require.Equal(t, maxGroupSeries+3, testutil.CollectAndCount(m.consumerRecords), "groups beyond the limit share one series")
	require.InDelta(t, 10, testutil.ToFloat64(m.consumerRecords.WithLabelValues("t", otherGroups)), 0)
	for i := range maxGroupSeries + 10 {
		m.resolve(name(i), false)
	}
	require.Zero(t, m.pairs)
	require.Empty(t, m.exported)

	for i := range maxPendingPairs + 7 {
		m.count("t", name(i), 1, typeTimeout)
	}
	require.Len(t, m.pending, maxPendingPairs)
	require.InDelta(t, 7, testutil.ToFloat64(m.consumerRecords.WithLabelValues("t", "")), 0, "pairs beyond the limit are counted without a group")
	for _, g := range m.groups() {
		m.resolve(g, false)
	}
	require.Empty(t, m.pending)
	require.Zero(t, m.pendingPairs)
	require.InDelta(t, maxPendingPairs+7, testutil.ToFloat64(m.consumerRecords.WithLabelValues("t", "")), 0)
	require.InDelta(t, maxPendingPairs+7, testutil.ToFloat64(m.consumerErrors.WithLabelValues("t", "", typeTimeout)), 0)
}

func TestEveryReasonHasAnErrorType(t *testing.T) {
	for n, name := range streamhousev1.ErrorReason_name {
		why := reason.Reason(n)
		producer, consumer := errorTypes(why)
		require.Contains(t, producerErrorTypes, producer, name)
		require.Contains(t, consumerErrorTypes, consumer, name)
		if why != reason.None && why != reason.Internal && why != reason.CorruptData {
			require.NotContains(t, []string{producer, consumer}, typeInternal, name)
		}
	}
	require.Equal(t, typeDenied, producerErrorType(reason.Unauthenticated))
	require.Equal(t, typeDenied, consumerErrorType(reason.PermissionDenied))
	require.Equal(t, typeInternal, producerErrorType(1000))
}

func TestQuotaErrorsAreToldFromOverload(t *testing.T) {
	f := newFixture(t)
	f.CountProduceError("", reason.New(reason.TooManyInflightBytes, "overload"))
	f.CountProduceError("", reason.New(reason.TooManyInflightBytes, "quota").With("quota", "produce-bytes"))
	require.InDelta(t, 2, testutil.ToFloat64(f.metrics.producerErrors.WithLabelValues("", typeThrottled)), 0)
	require.InDelta(t, 1, testutil.ToFloat64(f.metrics.quotaErrors.WithLabelValues("producer")), 0)
}

func TestFailedStartOfAProducerCounts(t *testing.T) {
	f := newFixture(t)
	f.Meta.SetDown(routing.NoLeader(0, nil))
	_, _, err := f.InitProducer(t.Context(), 0, 0)
	require.Error(t, err)
	require.InDelta(t, 1, testutil.ToFloat64(f.metrics.producerErrors.WithLabelValues("", typeUnavailable)), 0)
}

func TestAbandonedWaitForProducerIDsIsUnavailableOnlyInAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		leader string
		wait   time.Duration
		want   string
	}{
		"an impatient client": {"n2", time.Millisecond, typeCanceled},
		"no leader":           {"", time.Millisecond, typeUnavailable},
		"a stalled leader":    {"n2", routing.StallTime, typeUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.Meta.LeaderID = c.leader
				f.ids.allocating <- struct{}{} // Another request is allocating a block.
				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(c.wait, cancel)
				_, _, err := f.InitProducer(ctx, 0, 0)
				require.ErrorIs(t, err, context.Canceled)
				require.InDelta(t, 1, testutil.ToFloat64(f.metrics.producerErrors.WithLabelValues("", c.want)), 0)
			})
		})
	}
}

func TestNewValidatesConfig(t *testing.T) {
	_, err := New(Config{})
	require.ErrorContains(t, err, "NodeID")
	cfg := newFixture(t).cfg
	cfg.Router = nil
	_, err = New(cfg)
	require.ErrorContains(t, err, "Router")
}
