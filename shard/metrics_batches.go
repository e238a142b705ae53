package shard

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/internal/histogram"
	"github.com/streamhouse/streamhouse/internal/sampling"
)

// sizeCollector exports the committed records and bytes of all topics.
type sizeCollector struct {
	topics         *sync.Map
	records, bytes *prometheus.Desc
}

func newSizeCollector(topics *sync.Map) *sizeCollector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"topic"}, nil)
	}
	return &sizeCollector{
		topics:  topics,
		records: desc("streamhouse_producer_records_total", "Total number of records committed by the shards that this node leads."),
		bytes:   desc("streamhouse_producer_bytes_total", "Total size of the keys, values and headers of committed records, in bytes."),
	}
}

var (
	_ prometheus.Collector = (*sizeCollector)(nil)
	_ sampling.Source      = (*sizeCollector)(nil)
)

// Sample implements sampling.Source. It reports everything that topicMetrics counts.
func (c *sizeCollector) Sample(add sampling.AddFunc) {
	var values []float64
	for name, value := range c.topics.Range {
		key, t := sampling.Key{Topic: name.(string)}, value.(*topicMetrics)
		report := func(f sampling.Field, value float64) {
			values = append(values[:0], value)
			add(f, key, values...)
		}
		if writes := t.segmentWrites.Load(); writes > 0 {
			report(sampling.SegmentWrites, float64(writes))
			report(sampling.SegmentFlushes, float64(t.segmentFlushes.Load()))
		}
		records := t.sizes.Sum()
		if records == 0 {
			continue
		}
		report(sampling.ProducedRecords, records)
		report(sampling.ProducedBytes, float64(t.bytes.Load()))
		values = t.sizes.AppendCounts(values[:0], histogram.Counts)
		add(sampling.BatchSizes, key, values...)
		values = t.latency.AppendCounts(values[:0], histogram.Seconds)
		add(sampling.ProducerLatency, key, values...)
	}
}

// Describe implements prometheus.Collector.
func (c *sizeCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.records
	ch <- c.bytes
}

// Collect implements prometheus.Collector.
func (c *sizeCollector) Collect(ch chan<- prometheus.Metric) {
	for key, value := range c.topics.Range {
		name, t := key.(string), value.(*topicMetrics)
		ch <- prometheus.MustNewConstMetric(c.records, prometheus.CounterValue, t.sizes.Sum(), name)
		ch <- prometheus.MustNewConstMetric(c.bytes, prometheus.CounterValue, float64(t.bytes.Load()), name)
	}
}
