package lag

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

// smallLag is the lag up to which all partitions rank the same.
const smallLag = 100

// Subscription is a consumer group and a topic that it consumes.
type Subscription struct{ Group, Topic string }

// Series is the lag of a consumer group in one partition.
type Series struct {
	Subscription

	Partition int32
	Value     float64
}

// Gauge exports a metric of lag with a limited number of series, and reports how many it omits.
type Gauge struct {
	lag, omitted *prometheus.Desc
	limit        int
}

// NewGauge returns a Gauge with at most limit series, or without a limit if that is 0.
func NewGauge(name, help, unit string, limit int) Gauge {
	return Gauge{
		lag: prometheus.NewDesc(name, help, []string{"topic", "partition", "consumer_group"}, nil),
		omitted: prometheus.NewDesc("streamhouse_consumer_lag_omitted_series",
			"Number of lag series that this node omits, because the lag is unknown or because of --metrics-lag-series.",
			[]string{"cause"}, prometheus.Labels{"unit": unit}),
		limit: limit,
	}
}

// Describe sends the descriptors of the metrics that Export sends.
func (g Gauge) Describe(ch chan<- *prometheus.Desc) {
	ch <- g.lag
	ch <- g.omitted
}

// Export sends the series that fit the limit, and returns the sums of the others. The subscriptions that have no series
// left share one sum. unknown is the number of series whose value the caller does not know. Export reorders all.
func (g Gauge) Export(ch chan<- prometheus.Metric, all []Series, unknown int) map[Subscription]float64 {
	var omitted []Series
	if g.limit > 0 && len(all) > g.limit {
		all = byPriority(all)
		all, omitted = all[:g.limit], all[g.limit:]
	}
	exported := make(map[Subscription]bool)
	for _, s := range all {
		exported[s.Subscription] = true
		ch <- prometheus.MustNewConstMetric(g.lag, prometheus.GaugeValue, s.Value, s.Topic, strconv.Itoa(int(s.Partition)), s.Group)
	}
	ch <- prometheus.MustNewConstMetric(g.omitted, prometheus.GaugeValue, float64(len(omitted)), "limit")
	ch <- prometheus.MustNewConstMetric(g.omitted, prometheus.GaugeValue, float64(unknown), "unknown")
	sums := make(map[Subscription]float64)
	for _, s := range omitted {
		if !exported[s.Subscription] {
			s.Subscription = Subscription{topiclabel.Other, topiclabel.Other}
		}
		sums[s.Subscription] += s.Value
	}
	return sums
}

// byPriority puts the worst partition of each subscription first, so that one large group cannot hide the others. The
// rest follow by order of magnitude. Their exact values would select other series in every scrape, which costs Prometheus
// memory and restarts the wait of an alert.
func byPriority(all []Series) []Series {
	sortDescending(all, func(lag float64) float64 { return lag })
	var worst, rest []Series
	seen := make(map[Subscription]bool)
	for _, s := range all {
		if seen[s.Subscription] {
			rest = append(rest, s)
		} else {
			worst, seen[s.Subscription] = append(worst, s), true
		}
	}
	sortDescending(rest, func(lag float64) float64 { return math.Ceil(math.Log10(max(lag, smallLag))) })
	return append(worst, rest...)
}

func sortDescending(all []Series, rank func(lag float64) float64) {
	slices.SortFunc(all, func(a, b Series) int {
		return cmp.Or(cmp.Compare(rank(b.Value), rank(a.Value)),
			cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}
