package shard

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/streamhouse/streamhouse/internal/sampling"
)

// sizeBuckets is the number of finite buckets in the batch size histogram. Their upper bounds are the powers of 4,
// starting at 1. One more bucket holds larger batches.
const sizeBuckets = 9

// batchSizes counts a topic's committed batches by size. It replaces two Prometheus counters and a histogram, which
// would each be updated separately and would cost more per batch than all other metrics together. It is safe for
// concurrent use.
type batchSizes struct {
	batches [sizeBuckets + 1]atomic.Uint64
	records atomic.Uint64
	bytes   atomic.Uint64
}

// add counts a batch of at least one record.
func (s *batchSizes) add(records int32, payload int64) {
	s.batches[sizeBucket(records)].Add(1)
	s.records.Add(uint64(records))
	s.bytes.Add(uint64(payload))
}

// sizeBucket returns the smallest i with 4^i >= records, capped at sizeBuckets.
func sizeBucket(records int32) int {
	return min((bits.Len32(uint32(max(records, 1)-1))+1)/2, sizeBuckets)
}

// sizeCollector exports the batch sizes of all topics.
type sizeCollector struct {
	topics                    *sync.Map
	records, bytes, batchSize *prometheus.Desc
}

func newSizeCollector(topics *sync.Map) *sizeCollector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"topic"}, nil)
	}
	return &sizeCollector{
		topics:    topics,
		records:   desc("streamhouse_producer_records_total", "Total number of records committed by the shards that this node leads."),
		bytes:     desc("streamhouse_producer_bytes_total", "Total size of the keys, values and headers of committed records, in bytes."),
		batchSize: desc("streamhouse_producer_batch_size", "Number of records per committed batch."),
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
		report := func(f sampling.Field, counters ...*atomic.Uint64) {
			values = values[:0]
			for _, counter := range counters {
				values = append(values, float64(counter.Load()))
			}
			add(f, key, values...)
		}
		if t.segmentWrites.Load() > 0 {
			report(sampling.SegmentWrites, &t.segmentWrites)
			report(sampling.SegmentFlushes, &t.segmentFlushes)
		}
		if t.sizes.records.Load() == 0 {
			continue
		}
		report(sampling.ProducedRecords, &t.sizes.records)
		report(sampling.ProducedBytes, &t.sizes.bytes)
		var batches [sizeBuckets + 1]*atomic.Uint64
		for i := range batches {
			batches[i] = &t.sizes.batches[i]
		}
		report(sampling.BatchSizes, batches[:]...)
		var latency dto.Metric
		if t.latency.(prometheus.Metric).Write(&latency) == nil {
			values = sampling.AppendValues(values[:0], &latency)
			add(sampling.ProducerLatency, key, values...)
		}
	}
}

// Describe implements prometheus.Collector.
func (c *sizeCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.records
	ch <- c.bytes
	ch <- c.batchSize
}

// Collect implements prometheus.Collector.
func (c *sizeCollector) Collect(ch chan<- prometheus.Metric) {
	for key, value := range c.topics.Range {
		name, t := key.(string), value.(*topicMetrics)
		count, cumulative := uint64(0), make(map[float64]uint64, sizeBuckets)
		for i := range t.sizes.batches {
			count += t.sizes.batches[i].Load()
			if i < sizeBuckets {
				cumulative[float64(uint64(1)<<(2*i))] = count
			}
		}
		records, bytes := float64(t.sizes.records.Load()), float64(t.sizes.bytes.Load())
		ch <- prometheus.MustNewConstMetric(c.records, prometheus.CounterValue, records, name)
		ch <- prometheus.MustNewConstMetric(c.bytes, prometheus.CounterValue, bytes, name)
		ch <- prometheus.MustNewConstHistogram(c.batchSize, count, records, cumulative, name)
	}
}
