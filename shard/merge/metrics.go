package merge

import (
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

// The gauges describe the last survey or refresh, so only the leader of a shard exports them.
var (
	objectBytesDesc = prometheus.NewDesc("streamhouse_object_bytes",
		"Size of the objects that the manifest lists, in bytes. Dead bytes are deleted or copied records that await a purge.", []string{"shard", "state"}, nil)
	deadOldestDesc = prometheus.NewDesc("streamhouse_dead_oldest_seconds",
		"Time in seconds since the oldest dead bytes in a listed object became dead, or 0 if there are none.", []string{"shard"}, nil)
	segmentsDesc = prometheus.NewDesc("streamhouse_metadata_segments",
		"Number of object segments in the manifest.", []string{"shard"}, nil)
	dueDesc = prometheus.NewDesc("streamhouse_merge_due_seconds",
		"Time in seconds since the oldest pending merge, purge or compaction became due, or 0 if none is due.", []string{"shard", "reason"}, nil)
	dirtyRatioDesc = prometheus.NewDesc("streamhouse_compaction_dirty_ratio",
		"Share of a compacted partition's uploaded bytes that are not compacted yet.", []string{"topic", "partition"}, nil)
)

type metrics struct {
	bytes       *prometheus.CounterVec
	slowedBytes prometheus.Counter
	objects     *prometheus.CounterVec
	errors      *prometheus.CounterVec
	compactions prometheus.Counter
	heldTopics  prometheus.Gauge

	topics topiclabel.Filter
	led    func() []uint32
	survey atomic.Pointer[[]*Shard]
}

func newMetrics(reg prometheus.Registerer, topics topiclabel.Filter, led func() []uint32) *metrics {
	f := promauto.With(reg)
	m := &metrics{
		bytes: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_merge_bytes_total", Help: "Total number of bytes that merges, purges and compaction read from and wrote to the object store.",
		}, []string{"reason", "direction"}),
		slowedBytes: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_merge_slowed_bytes_total", Help: "Total number of bytes that merges and purges requested at a reduced rate, because writes were delayed.",
		}),
		objects: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_merge_objects_total", Help: "Total number of objects that merges, purges and compaction wrote.",
		}, []string{"reason"}),
		errors: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_merge_errors_total", Help: "Total number of failures of merges, purges and compaction. The work is retried.",
		}, []string{"reason"}),
		compactions: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_compaction_passes_total", Help: "Total number of finished compaction passes over a partition.",
		}),
		heldTopics: f.NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_compaction_held_topics", Help: "Number of topics that are not compacted until an operator enables their compaction after an upgrade.",
		}),
		topics: topics, led: led,
	}
	for _, reason := range Reasons {
		m.bytes.WithLabelValues(reason.String(), "read")
		m.bytes.WithLabelValues(reason.String(), "written")
		m.objects.WithLabelValues(reason.String())
		m.errors.WithLabelValues(reason.String())
	}
	m.setSurvey(nil)
	if reg != nil {
		reg.MustRegister(m)
	}
	return m
}

func (m *metrics) setSurvey(shards []*Shard) { m.survey.Store(&shards) }

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{objectBytesDesc, deadOldestDesc, segmentsDesc, dueDesc, dirtyRatioDesc} {
		ch <- desc
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}
	for _, s := range *m.survey.Load() {
		if !slices.Contains(m.led(), s.Number) {
			continue // A long job delays the next survey, and the new leader already reports the shard.
		}
		shard := strconv.FormatUint(uint64(s.Number), 10)
		gauge(objectBytesDesc, float64(s.LiveBytes), shard, "live")
		gauge(objectBytesDesc, float64(s.DeadBytes), shard, "dead")
		gauge(deadOldestDesc, secondsSince(s.DeadSinceMs), shard)
		gauge(segmentsDesc, float64(s.Segments), shard)
		for _, reason := range Reasons {
			gauge(dueDesc, secondsSince(s.Due[reason].SinceMs), shard, reason.String())
		}
		for i := range s.compactions {
			// Ratios cannot be summed, so the topics without their own series are omitted. A partition with sealed
			// segments is not measured.
			if c := &s.compactions[i]; c.State != CompactionUnsealing && m.topics.Label(c.rules.name) != topiclabel.Other {
				gauge(dirtyRatioDesc, c.DirtyRatio, c.rules.name, strconv.Itoa(int(c.Number)))
			}
		}
	}
}

// secondsSince returns the age of a time in Unix milliseconds, or 0 if the time is 0.
func secondsSince(ms int64) float64 {
	if ms == 0 {
		return 0
	}
	return max(clustertime.Since(time.UnixMilli(ms)).Seconds(), 0)
}
