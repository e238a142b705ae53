package history

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
	"github.com/streamhouse/streamhouse/shard/merge"
)

const (
	// reusePerItem is how long the metrics reuse a summary, for each partition and entry that it has visited. That is
	// about a thousand times what the visit takes, so frequent scrapes of a large cluster cost next to nothing.
	reusePerItem = 100 * time.Microsecond
	// maxReuse limits that time.
	maxReuse = time.Minute
)

var (
	entriesDesc = prometheus.NewDesc("streamhouse_history_entries",
		"Number of entries of the manifest that this node holds in memory: segments that are not sealed, and page references.", nil, nil)
	segmentsDesc = prometheus.NewDesc("streamhouse_history_segments",
		"Number of segments whose entries are in pages. They are retained (sealed), or wait in the release queue (queued).",
		[]string{"state"}, nil)
	referencesDesc = prometheus.NewDesc("streamhouse_history_page_references",
		"Number of page references, including those in the release queue.", nil, nil)
	pageBytesDesc = prometheus.NewDesc("streamhouse_history_page_bytes",
		"Size in bytes of one copy of the pages that the manifest refers to.", nil, nil)
	generationDesc = prometheus.NewDesc("streamhouse_history_newest_generation",
		"Generation of new objects, or 0 below feature level 19.", nil, nil)
	unsweptDesc = prometheus.NewDesc("streamhouse_history_unswept_generations",
		"Number of generations that are not swept yet, or 0 below feature level 19.", nil, nil)
	auditRatioDesc = prometheus.NewDesc("streamhouse_history_audit_progress_ratio",
		"Fraction of the swept generations that the audit's current pass has covered. It is 1 between two passes, and 0 before the first.", nil, nil)
	auditedDesc = prometheus.NewDesc("streamhouse_history_audit_timestamp_seconds",
		"Time at which the audit last finished a pass that could read every page, in seconds since the Unix epoch, or 0 if it never has.", nil, nil)
	blockedDesc = prometheus.NewDesc("streamhouse_compaction_blocked_segments",
		"Number of segments of a topic that is not compacted because it has too many to unseal.", []string{"topic"}, nil)
)

// summaryCollector exports the Summary of this node's metadata.
type summaryCollector struct {
	view   func() *fsm.View
	topics topiclabel.Filter

	mu      sync.Mutex
	summary *Summary
	index   uint64    // of the view that summary describes
	staleAt time.Time // when another view replaces it
}

var _ prometheus.Collector = (*summaryCollector)(nil)

// RegisterSummary registers the metrics that describe the manifest of the current view.
func RegisterSummary(reg prometheus.Registerer, view func() *fsm.View, topics topiclabel.Filter) {
	reg.MustRegister(&summaryCollector{view: view, topics: topics})
}

// Describe implements prometheus.Collector.
func (*summaryCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{
		entriesDesc, segmentsDesc, referencesDesc, pageBytesDesc, generationDesc, unsweptDesc, auditRatioDesc, auditedDesc, blockedDesc,
	} {
		ch <- desc
	}
}

// Collect implements prometheus.Collector. It reports nothing without metadata, because zeros would be false.
func (c *summaryCollector) Collect(ch chan<- prometheus.Metric) {
	view := c.view()
	if view.ClusterID() == "" {
		return
	}
	gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}
	s := c.summarize(view)
	gauge(entriesDesc, float64(s.Entries))
	gauge(segmentsDesc, float64(s.SealedSegments), "sealed")
	gauge(segmentsDesc, float64(s.QueuedSegments), "queued")
	gauge(referencesDesc, float64(s.References))
	gauge(pageBytesDesc, float64(s.PageBytes))
	gauge(generationDesc, float64(s.NewestGeneration))
	gauge(unsweptDesc, float64(s.UnsweptGenerations))
	gauge(auditRatioDesc, s.AuditRatio)
	gauge(auditedDesc, float64(s.AuditedMs)/1000)
	blocked := make(map[string]int64)
	for _, t := range s.Compacted {
		if t.State == merge.CompactionTooLarge {
			blocked[c.topics.Label(t.Name)] += t.Segments
		}
	}
	for topic, segments := range blocked {
		gauge(blockedDesc, float64(segments), topic)
	}
}

func (c *summaryCollector) summarize(view *fsm.View) *Summary {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); c.summary == nil || view.Index() != c.index && !now.Before(c.staleAt) {
		c.summary, c.index = Summarize(view), view.Index()
		c.staleAt = now.Add(min(time.Duration(c.summary.Entries+int64(view.NumPartitions()))*reusePerItem, maxReuse))
	}
	return c.summary
}
