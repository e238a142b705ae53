package client

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics holds the client's Prometheus metrics. The topic label has one value for each topic that the application
// uses.
type metrics struct {
	registerer prometheus.Registerer
	all        *prometheus.Registry // holds all metrics and is registered as one collector

	retries       prometheus.Counter
	refreshes     prometheus.Counter
	produced      topicCounters
	producedBytes topicCounters
	produceErrors topicCounters
	batchRecords  prometheus.Histogram
	ackSeconds    prometheus.Histogram
	bufferedBytes prometheus.Gauge
	consumed      topicCounters
	consumedBytes topicCounters
	prefetched    prometheus.Gauge
	fetchErrors   prometheus.Counter
	commits       *prometheus.CounterVec
	rebalances    prometheus.Counter
	lost          prometheus.Counter
}

// topicCounters has a counter for each topic. If nobody can read them, all topics share one, so that they take no memory.
type topicCounters struct {
	vec      *prometheus.CounterVec
	exported bool
}

func (c topicCounters) of(topic string) prometheus.Counter {
	if !c.exported {
		topic = ""
	}
	return c.vec.WithLabelValues(topic)
}

func newMetrics(r prometheus.Registerer) (*metrics, error) {
	all := prometheus.NewRegistry()
	f := promauto.With(all)
	counter := func(name, help string) prometheus.Counter {
		return f.NewCounter(prometheus.CounterOpts{Name: "streamhouse_client_" + name, Help: help})
	}
	counters := func(label, name, help string) *prometheus.CounterVec {
		return f.NewCounterVec(prometheus.CounterOpts{Name: "streamhouse_client_" + name, Help: help}, []string{label})
	}
	byTopic := func(name, help string) topicCounters { return topicCounters{counters("topic", name, help), r != nil} }
	gauge := func(name, help string) prometheus.Gauge {
		return f.NewGauge(prometheus.GaugeOpts{Name: "streamhouse_client_" + name, Help: help})
	}
	m := &metrics{
		registerer:    r,
		all:           all,
		retries:       counter("retries_total", "Total number of failed requests that were retried."),
		refreshes:     counter("metadata_refreshes_total", "Total number of requests for topic metadata."),
		produced:      byTopic("produced_records_total", "Total number of records acknowledged by the cluster."),
		producedBytes: byTopic("produced_bytes_total", "Total size of the keys, values and headers of acknowledged records, in bytes."),
		produceErrors: byTopic("produce_errors_total", "Total number of records that failed or whose outcome is unknown."),
		batchRecords: f.NewHistogram(prometheus.HistogramOpts{
			Name: "streamhouse_client_produce_batch_records", Help: "Number of records per acknowledged batch.",
			Buckets: prometheus.ExponentialBuckets(1, 4, 8),
		}),
		ackSeconds: f.NewHistogram(prometheus.HistogramOpts{
			Name: "streamhouse_client_produce_latency_seconds", Help: "Time from adding the first record of a batch to its acknowledgement, in seconds.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		}),
		bufferedBytes: gauge("produce_buffered_bytes", "Size of the records waiting for acknowledgement, in bytes."),
		consumed:      byTopic("consumed_records_total", "Total number of records returned by Poll or received from queues."),
		consumedBytes: byTopic("consumed_bytes_total", "Total size of the keys, values and headers of consumed records, in bytes."),
		prefetched:    gauge("prefetched_bytes", "Size of the record batches fetched ahead of Poll, in bytes."),
		fetchErrors:   counter("fetch_errors_total", "Total number of failed fetches."),
		commits:       counters("result", "commits_total", "Total number of offset commits, by result."),
		rebalances:    counter("rebalances_total", "Total number of changes to the partition assignments of consumers."),
		lost:          counter("lost_partitions_total", "Total number of partitions that consumers lost without an orderly revocation."),
	}
	m.commits.WithLabelValues("ok")
	m.commits.WithLabelValues("failed")
	if r == nil {
		return m, nil
	}
	if err := r.Register(all); err != nil {
		return nil, fmt.Errorf("failed to register metrics; the registerer may already have another client's metrics: %w", err)
	}
	return m, nil
}

// unregister removes the metrics from the registerer, so that another client can use it.
func (m *metrics) unregister() {
	if m.registerer != nil {
		m.registerer.Unregister(m.all)
	}
}
