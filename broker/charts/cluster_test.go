package charts

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/stretchr/testify/require"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/histogram"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/sampling"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

type last = map[string]float32

var orders = sampling.Key{Topic: "orders"}

// writeOrders counts 10 records per second on each node.
func (c *testCluster) writeOrders() {
	for _, n := range c.nodes() {
		n.count(producedRecords, orders, 10)
	}
}

func TestPointsAreNullBeforeTheFirstSample(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		d, p := c.query("overview", "producer-throughput", Request{Range: 4 * Interval})
		require.Empty(t, d.MissingNodes)
		require.Equal(t, []float32{null, null, null, null}, p.lines()["records"])

		c.run(2, c.writeOrders)
		d, p = c.query("overview", "producer-throughput", Request{Range: 4 * Interval})
		require.Equal(t, []float32{null, null, 30, 30}, p.lines()["records"])
		require.WithinDuration(t, time.Now(), d.Start.Add(3*d.Step), 0)
	})
}

func TestHistoryCoversAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		work := func() { c.n1.count(cacheHits, sampling.Key{}, 2) }
		c.run(slots+50, work, c.n1)
		d, p := c.query("cache", "hits-and-misses", Request{Range: MaxRange})
		require.Equal(t, maxPoints, d.Points)
		require.Equal(t, 3*Interval, d.Step)
		for _, v := range p.lines()["hits"] {
			require.InDelta(t, 2, v, 0)
		}
		require.Equal(t, last{"hits": 7200, "misses": 0}, c.latest("cache", "operations-per-hour", Request{}))
		require.Equal(t, last{"avoided": 120, "made": 0}, c.latest("cache", "s3-gets-avoided", Request{}))
	})
}

func TestCountersThatAppearOrResetCountFromZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.run(4, func() {})
		for _, value := range []float64{100, 20, -1, 40} {
			c.run(1, func() {
				if c.n2.set(producedRecords, orders, value); value < 0 {
					clear(c.n2.values) // the topic is deleted
				}
			})
		}
		require.Equal(t, last{"orders": 160 / 20}, c.latest("producer", "throughput-by-topic", Request{}))
	})
}

func TestNewestPointWaitsForAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.run(6, c.writeOrders)
		c.run(1, c.writeOrders, c.n1, c.n2)
		d, p := c.query("overview", "producer-throughput", Request{Range: Interval})
		require.Equal(t, []float32{30}, p.lines()["records"])
		require.WithinDuration(t, time.Now().Add(-Interval), d.Start, 0)

		c.run(staleTicks, c.writeOrders, c.n1, c.n2)
		d, p = c.query("overview", "producer-throughput", Request{Range: Interval})
		require.Equal(t, []string{"n3"}, d.MissingNodes, "a node that has stopped sampling must not freeze the charts")
		require.Equal(t, []float32{20}, p.lines()["records"])
	})
}

func TestClockStepsMoveNoSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.run(6, c.writeOrders)
		c.n2.skew, c.n3.skew = 3*time.Hour, -time.Minute
		c.run(6, c.writeOrders)
		d, p := c.query("overview", "producer-throughput", Request{})
		require.Empty(t, d.MissingNodes)
		require.Equal(t, []float32{30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30, 30}, p.lines()["records"])
	})
}

func TestFailedAndRestartedNodesAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.run(8, c.writeOrders)
		c.n2.failure = func(context.Context) error { return errors.New("unimplemented") }
		c.n3.failure = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		start := time.Now()
		d, p := c.query("overview", "producer-throughput", Request{Range: Interval})
		require.Equal(t, nodeTimeout, time.Since(start), "a frozen node must be waited for only once")
		require.Equal(t, []string{"n2", "n3"}, d.MissingNodes)
		require.Equal(t, []float32{10}, p.lines()["records"])

		c.n2.failure, c.n3 = nil, newTestNode()
		c.n3.sample(tickOf(time.Now()), 0)
		c.run(2, c.writeOrders)
		d, p = c.query("overview", "producer-throughput", Request{Range: 4 * Interval})
		require.Empty(t, d.MissingNodes)
		require.Equal(t, []LateNode{{"n3", d.Start.Add(2 * Interval)}}, d.LateNodes)
		require.Equal(t, []float32{20, 20, 30, 30}, p.lines()["records"])
	})
}

func TestSeriesIsCompleteWhereItIsNotAmongTheBusiest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.run(2, func() {
			c.n1.count(producedRecords, orders, 1000)
			c.n2.count(producedRecords, orders, 1)
			for i := range 2 * maxCandidates {
				c.n2.count(producedRecords, sampling.Key{Topic: fmt.Sprint("t", i)}, 10)
			}
		})
		got := c.latest("producer", "throughput-by-topic", Request{})
		require.Len(t, got, maxLines+1)
		require.InDelta(t, 1001, got["orders"], 0)
		require.InDelta(t, 10*(2*maxCandidates-maxLines+1), got[other], 0)
	})
}

func TestHiddenNamesCountAsOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.run(1, func() {
			c.n1.set(groupLag, sampling.Key{Topic: "orders", Group: "billing"}, 1)
			c.n1.set(groupLag, sampling.Key{Topic: "orders", Group: "secret"}, 2)
			c.n2.set(groupLag, sampling.Key{Topic: "secret", Group: "billing"}, 4)
		})
		visible := func(topic, group string) bool { return topic != "secret" && group != "secret" }
		require.Equal(t, last{"orders / billing": 1, other: 6}, c.latest("overview", "consumer-lag", Request{Visible: visible}))
	})
}

func TestKafkaGroupsAreCountedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.run(2, func() {
			c.n1.count(servedRecords, sampling.Key{Topic: "orders", Group: "grpc"}, 10)
			c.n2.count(committedRecords, sampling.Key{Topic: "orders", Group: "grpc"}, 9)
			c.n1.count(servedRecords, orders, 25)
			c.n3.count(committedRecords, sampling.Key{Topic: "orders", Group: "kafka"}, 20)
		})
		const byGroup, total = "throughput-by-topic-and-group", "consumer-throughput"
		require.Equal(t, last{"orders / grpc": 10, "orders / kafka": 20, "orders": 5}, c.latest("consumer", byGroup, Request{}))
		require.Equal(t, last{"orders / kafka": 20}, c.latest("consumer", byGroup, Request{Group: "kafka"}))
		require.Equal(t, last{"records": 35}, c.latest("overview", total, Request{}))
		require.Equal(t, last{"records": 35}, c.latest("overview", total, Request{Topic: "orders"}))
		require.Equal(t, last{"records": 20}, c.latest("overview", total, Request{Group: "kafka"}))
		require.Equal(t, last{"records": 10}, c.latest("overview", total, Request{Group: "grpc"}))

		c.run(windowTicks, func() {
			c.n1.count(servedRecords, orders, 25)
			c.n3.count(committedRecords, sampling.Key{Topic: "orders", Group: "kafka"}, 9000)
		})
		require.InDelta(t, 25, c.latest("consumer", byGroup, Request{})["orders / kafka"], 0, "skipped offsets were not read")
	})
}

func TestGaugesOfALeaderAreCountedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		for i, n := range c.nodes() {
			n.cfg.Leads = func(shard uint32) bool { return int(shard) == i }
			f := promauto.With(n.cfg.Registry)
			stored := f.NewGaugeVec(prometheus.GaugeOpts{Name: "streamhouse_object_bytes", Help: "A test metric."}, []string{"shard", "state"})
			stored.WithLabelValues("0", "live").Set(100)
			stored.WithLabelValues("1", "live").Set(20)
			lag := f.NewGaugeVec(prometheus.GaugeOpts{Name: "streamhouse_consumer_lag", Help: "A test metric."}, []string{"topic", "partition", "consumer_group"})
			lag.WithLabelValues("orders", "0", "billing").Set(3)
			lag.WithLabelValues("orders", "1", "billing").Set(4)
			f.NewGaugeVec(prometheus.GaugeOpts{Name: "streamhouse_consumer_lag_omitted_records", Help: "A test metric."}, []string{"topic", "consumer_group"}).
				WithLabelValues("orders", "billing").Set(5)
		}
		c.run(1, func() {})
		require.Equal(t, last{"live": 120}, c.latest("storage", "stored-bytes", Request{}))
		require.Equal(t, last{"orders / billing": 12}, c.latest("overview", "consumer-lag", Request{}))
		require.Equal(t, last{"orders-0 / billing": 3, "orders-1 / billing": 4}, c.latest("consumer", "lag-by-partition", Request{}))
		require.Equal(t, last{"records": 4}, c.latest("consumer", "max-lag", Request{}))
	})
}

// writeBatches sets the counters of a node that has committed the given number of batches, all of one size.
func (n *testNode) writeBatches(batches int, size float64) {
	h := histogram.New(nil, histogram.Opts{Start: 1, Count: 1})
	for range batches {
		h.Observe(size)
	}
	n.set(batchSizes, orders, h.AppendCounts(nil, batchSizes.scale)...)
	n.set(producedRecords, orders, h.Sum())
}

func TestQuantilesComeFromSummedBuckets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.run(1, func() {
			c.n1.writeBatches(50, 1)
			c.n2.writeBatches(45, 5)
			c.n3.writeBatches(5, 100)
		})
		want := last{"p50": 1, "p95": 5, "p99": 106, "average": 7.75}
		require.InDeltaMapValues(t, want, c.latest("producer", "batch-sizes", Request{}), 0.4)
		c.run(windowTicks, func() {})
		require.Equal(t, last{"p50": 0, "p95": 0, "p99": 0, "average": 0}, c.latest("producer", "batch-sizes", Request{}))
	})
}

func TestQuantilesOfAConstantDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		attempts := histogram.NewVec(c.n2.cfg.Registry, histogram.Opts{
			Name: "streamhouse_s3_latency_seconds", Help: "Help.", Label: "operation", Start: 0.001, Count: 16,
		})
		for seconds := 0.0001; seconds < 200; seconds *= 1.7 {
			c.run(windowTicks, func() {
				attempts.With("PUT").Observe(seconds)
				attempts.With("GET").Observe(1)
			})
			lines := c.latest("storage", "put-latency", Request{})
			require.Len(t, lines, 3)
			for name, got := range lines {
				require.InEpsilon(t, seconds, got, 0.2, name)
			}
		}
	})
}

func TestFiguresAreUnknownWithoutTheirLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		for i, n := range c.nodes() {
			n.cfg.Shards = func() []uint32 { return []uint32{0, 1, 2} }
			n.cfg.Leads = func(shard uint32) bool { return int(shard) == i }
		}
		c.n1.set(openTransactions, sampling.Key{}, 0)
		c.n1.set(partitionLag, sampling.Key{Topic: "orders", Group: "billing"}, 5)
		c.n1.set(groupLag, sampling.Key{Topic: "orders", Group: "billing"}, 5)
		c.n1.set(undeliveredMarkers, sampling.Key{}, 7)
		c.n1.set(overdueTransactions, sampling.Key{}, 0)
		expect := func(zero, lag float32) {
			c.run(1, func() {})
			require.Equal(t, last{"transactions": zero}, c.latest("producer", "open-transactions", Request{}))
			require.Equal(t, last{"p50": zero, "p95": zero, "p99": zero}, c.latest("overview", "producer-latency", Request{}))
			require.Equal(t, last{"undelivered markers": 7, "overdue": zero}, c.latest("producer", "delayed-transactions", Request{}))
			require.Equal(t, last{"records": lag}, c.latest("consumer", "max-lag", Request{}))
			require.Equal(t, last{"orders / billing": lag}, c.latest("overview", "consumer-lag", Request{}))
		}
		expect(0, 5)
		c.n3.cfg.Leads = func(uint32) bool { return false }
		expect(null, null)
	})
}

func TestFieldThatANodeLacksIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.run(1, func() {})
		res, err := c.n1.ReadSamples(&nodev1.ReadSamplesRequest{StepTicks: 1, Points: 3, Selections: []*nodev1.SampleSelection{{Field: "gone"}}})
		require.NoError(t, err)
		require.EqualValues(t, 3, res.GetResults()[0].GetUnknownPoints())

		r := newResult(batchSizes, nil, 1, false)
		r.add(&nodev1.SampleResult{}, "") // the response of release 0.6.0
		require.True(t, r.finish([]bool{true}))
		require.True(t, isAbsent(r.total()[0]))
	})
}

func TestTopicWithoutOwnMetricsIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		selected, err := topiclabel.Parse("orders")
		require.NoError(t, err)
		c.n1.cfg.Topics = selected
		c.run(1, func() { c.n1.count(producedRecords, sampling.Key{Topic: other}, 5) })
		_, p := c.query("overview", "producer-throughput", Request{Topic: "clicks", Range: Interval})
		require.True(t, p.Incomplete)
		require.Equal(t, []float32{null}, p.lines()["records"])
		require.Equal(t, last{other: 5}, c.latest("producer", "throughput-by-topic", Request{}))
		_, known := c.TopicRates(t.Context()).Of("clicks")
		require.False(t, known)
	})
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	c := newTestCluster(t)
	for _, req := range []Request{
		{Dashboard: "internals", Range: time.Minute},
		{Dashboard: "cache", Range: time.Minute, Panels: []string{"max-lag"}},
		{Dashboard: "cache", Range: MaxRange + 1},
		{Dashboard: "cache"},
	} {
		_, err := c.Dashboard(t.Context(), req)
		require.Equal(t, reason.InvalidField, reason.Of(err).Reason, "%+v", req)
	}
}

func TestTopicRatesCoverHalfAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, known := c.TopicRates(t.Context()).Of("orders")
		require.False(t, known)

		c.run(2*rateTicks, func() {
			c.writeOrders()
			c.n2.count(producedBytes, orders, 500)
			c.n2.count(servedRecords, orders, 1)
			c.n2.count(servedRecords, sampling.Key{Topic: "orders", Group: "billing"}, 2)
		})
		rate, _ := c.TopicRates(t.Context()).Of("orders")
		require.Equal(t, TopicRate{RecordsIn: 30, BytesIn: 500, RecordsOut: 3}, rate)

		c.run(rateTicks, func() {})
		c.n3.failure = func(context.Context) error { return errors.New("down") }
		rates := c.TopicRates(t.Context())
		rate, known = rates.Of("orders")
		require.True(t, known)
		require.Zero(t, rate)
		require.Equal(t, []string{"n3"}, rates.MissingNodes)
	})
}

func TestRatesAreFetchedAheadOnlyWhileInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.n3.failure = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		go c.Run(t.Context())
		c.TopicRates(t.Context())
		for range 10 {
			c.run(1, c.writeOrders)
			start := time.Now()
			c.TopicRates(t.Context())
			require.Zero(t, time.Since(start))
		}
		c.run(6, c.writeOrders)
		idle := c.rates.last.Load()
		c.run(4, c.writeOrders)
		require.Same(t, idle, c.rates.last.Load())
	})
}

func TestRunSamplesOnTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		<-time.After(2 * time.Second)
		c := newTestCluster(t)
		hits := promauto.With(c.n1.cfg.Registry).NewCounter(prometheus.CounterOpts{Name: "streamhouse_cache_hits_total", Help: "A test metric."})
		hits.Add(1000) // before the sampler starts
		go func() { _ = c.n1.Run(t.Context()) }()
		synctest.Wait()
		hits.Add(30)
		<-time.After(3 * time.Second)
		synctest.Wait()
		require.Equal(t, []string{"hits", "misses"}, names(c.latest("cache", "hits-and-misses", Request{})))
		require.InDelta(t, 10, c.latest("cache", "hits-and-misses", Request{})["hits"], 0)
	})
}
