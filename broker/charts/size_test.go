package charts

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/cputime"
	"github.com/streamhouse/streamhouse/internal/sampling"
)

const memoryLimit = 20 << 20

func liveHeap() int64 {
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// sourceFunc is a sampling.Source without metrics to scrape.
type sourceFunc func(add addFunc)

func (sourceFunc) Describe(chan<- *prometheus.Desc) {}
func (sourceFunc) Collect(chan<- prometheus.Metric) {}
func (f sourceFunc) Sample(add sampling.AddFunc) {
	f(func(field *Field, key sampling.Key, values ...float64) { add(sampling.Field(field.id), key, values...) })
}

func numbered(prefix string, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf("%s-%05d", prefix, i)
	}
	return names
}

// TestMemoryLimit overfills every table, so its result holds for any number of topics, partitions and groups.
func TestMemoryLimit(t *testing.T) {
	topics := numbered("topic", 14_000)
	before := liveHeap()
	n := newTestNode()
	round := 0
	n.cfg.Registry.MustRegister(sourceFunc(func(add addFunc) {
		for _, f := range fieldsByID {
			values := make([]float64, f.width)
			for i := range max(f.schema.maxSeries+10, 12) {
				for j := range values {
					values[j] = float64(round * (i + 1))
				}
				key := sampling.Key{Topic: topics[i]}
				switch {
				case f == servedRecords:
					key.Topic = topics[len(topics)-1-i] // the rates need the most memory if other topics are read than written
				case f.schema.labels == 0 && f.details == nil:
					key = sampling.Key{}
				case f.schema.labels == 0:
					key = sampling.Key{Detail: topics[i]}
				case f.schema.detailed:
					key.Detail = topics[i%12]
				}
				add(f, key, values...)
			}
		}
	}))
	for round = range 3 {
		n.sample(int64(round), min(time.Duration(round), 1)*Interval)
	}
	measured := liveHeap() - before
	t.Logf("%.1f MiB", float64(measured)/(1<<20))
	require.Less(t, measured, int64(memoryLimit))
	families, err := n.cfg.Registry.Gather()
	require.NoError(t, err)
	require.InEpsilon(t, measured, families[0].GetMetric()[0].GetGauge().GetValue(), 0.15, "the metric must be close to the real size")
	runtime.KeepAlive(topics)
}

// busyNode is the load of a node that leads everything, and on which every topic is written and read all the time. Each
// topic has two partitions, and each group reads five topics. The group metrics are const metrics, as in the product.
type busyNode struct {
	topics, groups []string
	round          float64
	descs          map[string]*prometheus.Desc
}

func newBusyNode(topics, groups []string) *busyNode {
	n := &busyNode{topics: topics, groups: groups, descs: make(map[string]*prometheus.Desc)}
	for name, labels := range map[string]string{
		"lag": "topic consumer_group partition", "lag_seconds": "topic consumer_group partition", "rebalances_total": "consumer_group",
		"records_total": "topic consumer_group", "committed_records_total": "topic consumer_group",
	} {
		n.descs[name] = prometheus.NewDesc("streamhouse_consumer_"+name, "", strings.Fields(labels), nil)
	}
	return n
}

func (n *busyNode) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range n.descs {
		ch <- d
	}
}

func (n *busyNode) Collect(ch chan<- prometheus.Metric) {
	send := func(name string, kind prometheus.ValueType, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(n.descs[name], kind, value, labels...)
	}
	for i, topic := range n.topics {
		group, load := n.groups[i/5], float64(1+i%997)
		send("records_total", prometheus.CounterValue, n.round*load, topic, group)
		send("committed_records_total", prometheus.CounterValue, n.round*load, topic, group)
		for p := range 2 {
			send("lag", prometheus.GaugeValue, load, topic, group, strconv.Itoa(p))
			send("lag_seconds", prometheus.GaugeValue, load, topic, group, strconv.Itoa(p))
		}
	}
	for _, group := range n.groups {
		send("rebalances_total", prometheus.CounterValue, 1, group)
	}
}

func (n *busyNode) sample(add addFunc) {
	n.round++
	values := make([]float64, producerLatency.width)
	for i, topic := range n.topics {
		for j := range 5 {
			values[j] = n.round * float64(1+i%997)
		}
		for _, f := range []*Field{producedRecords, producedBytes, producerLatency, batchSizes, segmentWrites, segmentFlushes} {
			add(f, sampling.Key{Topic: topic}, values[:f.width]...)
		}
	}
}

// BenchmarkCharts measures the memory of the samples and the CPU time of a sample on one node, and the CPU time of a
// query on three such nodes together.
func BenchmarkCharts(b *testing.B) {
	for _, size := range []int{10, 5000} {
		topics, groups := numbered("topic", size), numbered("group", size/5)
		before := liveHeap()
		c := newTestCluster(b)
		for _, n := range c.nodes() {
			load := newBusyNode(topics, groups)
			n.cfg.Registry.MustRegister(load, sourceFunc(load.sample))
			for range rateTicks {
				n.sample(0, Interval)
			}
			n.seq += slots // an hour has passed; what the samples contain does not affect the costs
			fill(n.seconds[:], float32(Interval.Seconds()))
		}
		heap := float64(liveHeap()-before) / 3 / (1 << 20)
		measure := func(name string, f func()) {
			b.Run(fmt.Sprintf("topics=%d/%s", size, name), func(b *testing.B) {
				for _, n := range c.nodes() {
					n.sample(tickOf(time.Now()), Interval)
				}
				runtime.GC() // the garbage of the samples
				cputime.Bench(b, 1, f)
				b.ReportMetric(heap, "MiB/node")
			})
		}
		measure("sample", func() { c.n1.sample(tickOf(time.Now()), Interval) })
		measure("rates", func() { c.refreshRates(b.Context()) })
		for _, name := range Dashboards() {
			measure(name, func() {
				d, err := c.Dashboard(b.Context(), Request{Dashboard: name, Range: MaxRange, Visible: showAll})
				require.NoError(b, err)
				require.Empty(b, d.MissingNodes)
			})
		}
	}
}
