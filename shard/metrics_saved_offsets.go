package shard

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/shard/group"
)

// savedOffsetsCollector exports the size of the saved offsets in the shards that this node leads.
type savedOffsetsCollector struct {
	desc    *prometheus.Desc
	leaders func() []*Shard
}

func newSavedOffsetsCollector(leaders func() []*Shard) savedOffsetsCollector {
	return savedOffsetsCollector{leaders: leaders, desc: prometheus.NewDesc("streamhouse_consumer_saved_offset_bytes",
		"Estimated size of the offsets that the shard has saved for an undo, in bytes.", []string{"shard"}, nil)}
}

// Describe implements prometheus.Collector.
func (c savedOffsetsCollector) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }

// Collect implements prometheus.Collector.
func (c savedOffsetsCollector) Collect(ch chan<- prometheus.Metric) {
	for _, s := range c.leaders() {
		var bytes int
		s.GroupLog().Read(func(r *group.Registry) { bytes = r.SavedBytes() })
		ch <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, float64(bytes), strconv.FormatUint(uint64(s.cfg.Shard), 10))
	}
}
