package shard

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/histogram"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/shard/share"
)

// Metrics holds the metrics that all shards of a node share. It is safe for concurrent use.
type Metrics struct {
	latency, sizes *histogram.Vec
	filter         topiclabel.Filter // set by WithTopics before the first use, and read-only afterwards

	mu              sync.Mutex      // serializes changes to topics
	topics          sync.Map        // maps the value of the topic label to its *topicMetrics
	syncCursor      fsm.TopicCursor // guarded by mu
	uncheckedTopics []string        // guarded by mu; topics whose series were added since the last SyncTopics

	segments     *segmentCollector
	transactions *transactionMetrics
	queues       *share.Metrics
	movePause    prometheus.Histogram
	onAppend     func(partitionID uint64, bytes int) // may be nil

	parallelUploads prometheus.Counter
	uploadMemory    prometheus.Gauge
}

// topicMetrics caches the series of one topic, which avoids a label lookup for each batch.
type topicMetrics struct {
	// The sum of sizes is also the number of committed records.
	sizes, latency *histogram.Histogram
	bytes          atomic.Uint64
	// segmentWrites and segmentFlushes sum the segment counters for the charts. The exported counters of a partition
	// come and go with its leadership, so their sum would jump.
	segmentWrites, segmentFlushes atomic.Uint64
}

// NewMetrics registers the metrics; reg may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	f := promauto.With(reg)
	m := &Metrics{
		latency: histogram.NewVec(reg, histogram.Opts{
			Name: "streamhouse_producer_latency_seconds", Help: "Time from the arrival of a produce request at the leader to its acknowledgement, in seconds.",
			Label: "topic", Start: 0.0005, Count: 16,
		}),
		sizes: histogram.NewVec(reg, histogram.Opts{
			Name: "streamhouse_producer_batch_size", Help: "Number of records per committed batch.",
			Label: "topic", Start: 1, Factor: 4, Count: 9,
		}),
		segments: newSegmentCollector(),
		queues:   share.NewMetrics(reg),
		parallelUploads: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_upload_parallel_objects_total", Help: "Objects whose upload started while another object of their shard was in flight.",
		}),
		uploadMemory: f.NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_upload_memory_bytes", Help: "Bytes of --upload-memory that parallel uploads have reserved.",
		}),
		movePause: f.NewHistogram(prometheus.HistogramOpts{
			Name: "streamhouse_move_pause_seconds", Help: "Time for which a move stopped the writes at its source shard, in seconds.",
			Buckets: prometheus.ExponentialBuckets(0.004, 2, 13),
		}),
	}
	m.transactions = newTransactionMetrics(reg, m)
	if reg != nil {
		reg.MustRegister(m.segments, newSizeCollector(&m.topics), newSavedOffsetsCollector(m.transactions.leaders))
	}
	return m
}

// WithTopics limits the topics that have their own series, and returns m. It must be called before m is used.
func (m *Metrics) WithTopics(filter topiclabel.Filter) *Metrics {
	m.filter = filter
	m.segments.setFilter(filter)
	if !filter.All() {
		m.addLocked(topiclabel.Other)
	}
	return m
}

// OnAppend makes a leader call f for each batch that it has committed, and returns m. It must be called before m is
// used. f may be nil, and must not block.
func (m *Metrics) OnAppend(f func(partitionID uint64, bytes int)) *Metrics {
	m.onAppend = f
	return m
}

// SyncTopics adds zero-valued series for the topics that were created since the last call, and removes the series of
// deleted topics.
//
// view must return the newest metadata. SyncTopics calls it while holding the lock, because with a stale view it would
// remove the series of a new topic and lose that topic's counts.
func (m *Metrics) SyncTopics(view func() *fsm.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := view()
	names, ok := v.TopicsChangedSince(m.syncCursor)
	if !ok {
		for name := range m.topics.Range {
			names = append(names, name.(string))
		}
		for t := range v.Topics() {
			names = append(names, t.Name)
		}
	}
	names = append(names, m.uncheckedTopics...)
	m.syncCursor, m.uncheckedTopics = v.TopicCursor(), nil
	for _, name := range names {
		switch _, exists := v.Topic(name); {
		case m.filter.Label(name) == topiclabel.Other:
		case exists:
			m.addLocked(name)
		default:
			m.topics.Delete(name)
			m.latency.Delete(name)
			m.sizes.Delete(name)
		}
	}
}

// ForgetPartitions removes the counters of partitions that no longer exist in the metadata, regardless of which node is
// their leader.
func (m *Metrics) ForgetPartitions(view func() *fsm.View) { m.segments.forget(view) }

// processStart is the start time of the process.
var processStart = time.Now()

// monotonicNow returns the time since the process started. It reads only the monotonic clock, whereas time.Now also
// reads the wall clock, and clock reads are a large part of the cost of counting a batch.
func monotonicNow() time.Duration { return time.Since(processStart) }

// countCommitted adds a committed batch to the size metrics.
func (c *batchCounts) countCommitted() {
	c.series.sizes.Observe(float64(c.records))
	c.series.bytes.Add(uint64(c.payload))
	if c.onAppend != nil {
		c.onAppend(c.partitionID, c.bytes)
	}
}

// observeLatency records the latency of an acknowledged request, with its trace as an exemplar.
func (c *batchCounts) observeLatency(took time.Duration, sc trace.SpanContext) {
	tracing.Observe(c.series.latency, took.Seconds(), sc)
}

// seriesFor returns the series of a topic. If SyncTopics has not created them yet, or has already removed them,
// seriesFor creates them. The next SyncTopics then decides whether to keep them.
func (m *Metrics) seriesFor(name string) *topicMetrics {
	name = m.filter.Label(name)
	if t, ok := m.topics.Load(name); ok {
		return t.(*topicMetrics)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.uncheckedTopics = append(m.uncheckedTopics, name)
	return m.addLocked(name)
}

func (m *Metrics) addLocked(label string) *topicMetrics {
	if t, ok := m.topics.Load(label); ok {
		return t.(*topicMetrics)
	}
	t := &topicMetrics{sizes: m.sizes.With(label), latency: m.latency.With(label)}
	m.topics.Store(label, t)
	return t
}

// countSegments adds to the segment counters of a partition.
func (m *Metrics) countSegments(view *fsm.View, id uint64, writes, flushes float64) {
	if topic, _, ok := view.PartitionName(id); ok {
		t := m.seriesFor(topic)
		t.segmentWrites.Add(uint64(writes))
		t.segmentFlushes.Add(uint64(flushes))
		if m.filter.Label(topic) == topiclabel.Other {
			id = otherPartitions
		}
	}
	m.segments.add(id, writes, flushes)
}

// batchCounts holds the values that are added to the metrics when a batch commits.
type batchCounts struct {
	series  *topicMetrics
	records int32
	payload int64

	onAppend    func(partitionID uint64, bytes int)
	partitionID uint64
	bytes       int
}

// countBatches returns the counts of the batches. It reuses the capacity of counts if that is sufficient.
func (m *Metrics) countBatches(counts []batchCounts, batches []AppendBatch) []batchCounts {
	if len(batches) > cap(counts) {
		counts = make([]batchCounts, 0, len(batches))
	}
	var series *topicMetrics
	for i, b := range batches {
		if i == 0 || b.Topic != batches[i-1].Topic {
			series = m.seriesFor(b.Topic)
		}
		counts = append(counts, batchCounts{series, b.Data.NumRecords(), b.PayloadBytes, m.onAppend, b.PartitionID, len(b.Data)})
	}
	return counts
}
