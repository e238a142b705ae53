package groups

import "github.com/prometheus/client_golang/prometheus"

var takeoversDesc = prometheus.NewDesc("streamhouse_mirror_group_takeovers_total",
	"Consumer groups that this node has taken over from the source of a mirror.", []string{"mirror"}, nil)

// collector reports a series for each mirror that exists.
type collector struct{ *Takeovers }

// Describe implements prometheus.Collector.
func (collector) Describe(ch chan<- *prometheus.Desc) { ch <- takeoversDesc }

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	for _, m := range c.meta.View().Mirrors() {
		ch <- prometheus.MustNewConstMetric(takeoversDesc, prometheus.CounterValue, float64(c.stats(m).takeovers), m.Name)
	}
}
