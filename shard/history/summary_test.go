package history_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
	"github.com/streamhouse/streamhouse/shard/history"
	"github.com/streamhouse/streamhouse/shard/merge"
	"github.com/streamhouse/streamhouse/storage/inventory"
)

// scraper returns a function that gathers the summary's gauges, by their short names and label values.
func scraper(t *testing.T, view func() *fsm.View) func() map[string]float64 {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	history.RegisterSummary(reg, view, topiclabel.Filter{})
	return func() map[string]float64 {
		families, err := reg.Gather()
		require.NoError(t, err)
		values := make(map[string]float64)
		for _, f := range families {
			for _, m := range f.GetMetric() {
				name := strings.TrimPrefix(strings.TrimPrefix(f.GetName(), "streamhouse_"), "history_")
				for _, l := range m.GetLabel() {
					name += " " + l.GetValue()
				}
				values[name] = m.GetGauge().GetValue()
			}
		}
		return values
	}
}

func TestMetricsDescribeSealedHistory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		ids := append(c.createTopic("kept", 1, nil), c.createTopic("deleted", 1, nil)...)
		c.uploadSealed(ids...)
		c.run(settleTime) // The replaced pages leave the bucket.
		c.stop()
		var pageBytes int64
		for name := range c.stored() {
			if fsm.IsPage(name) {
				attrs, err := c.bucket.Head(c.ctx(), name)
				require.NoError(t, err)
				pageBytes += attrs.SizeBytes
			}
		}
		c.deleteTopic("deleted")
		require.NoError(t, c.editor().Unseal(c.ctx(), ids[0], segmentRecords, 2*segmentRecords))
		require.Equal(t, "1 . 2 4 2 . . . .", layout(c.partition(ids[0])))
		g := c.meta.View().Generations()
		require.Equal(t, map[string]float64{
			"entries": 9 + 3, "segments sealed": 9, "segments queued": 10, "page_references": 4 + 3, "page_bytes": float64(pageBytes),
			"newest_generation": float64(g.Newest), "unswept_generations": 2,
			"audit_progress_ratio": 1, "audit_timestamp_seconds": float64(g.AuditedMs) / 1000,
		}, scraper(t, c.meta.View)())
	})
}

func TestMetricsAreAbsentWithoutMetadata(t *testing.T) {
	t.Parallel()
	require.Empty(t, scraper(t, fsm.New().View)())
}

func TestAuditRatio(t *testing.T) {
	t.Parallel()
	c := newCluster(t, fsm.FeatureLevelHistory)
	for generation := range uint32(5) {
		c.do(&metav1.OpenGeneration{Generation: generation + 1, TimeMs: 1})
	}
	c.do(&metav1.SweepGenerations{End: 4})
	require.Zero(t, history.Summarize(c.meta.View()).AuditRatio)
	c.do(&metav1.NoteAudit{TimeMs: 2})
	require.InDelta(t, 1, history.Summarize(c.meta.View()).AuditRatio, 0)
	c.do(&metav1.NoteAudit{NextDirectory: uint32(inventory.FirstOf(1)), TimeMs: 3})
	require.InDelta(t, 0.25, history.Summarize(c.meta.View()).AuditRatio, 0)
}

func TestScrapesReuseTheSummary(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, fsm.FeatureLevelHistory)
		id := c.createTopic("t", 1, nil)[0]
		scrape := scraper(t, c.meta.View)
		require.Zero(t, scrape()["entries"])
		c.upload(id)
		require.Zero(t, scrape()["entries"])
		c.run(time.Millisecond)
		require.InDelta(t, 1, scrape()["entries"], 0)
	})
}

func TestBlockedCompactionIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.createTopic("t", 1, nil)[0]
		c.uploadSealed(id)
		c.stop()
		require.Empty(t, history.Summarize(c.meta.View()).Compacted)
		c.do(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{fsm.ConfigCleanupPolicy: "compact"}})
		want := history.CompactedTopic{Name: "t", State: merge.CompactionUnsealing, Segments: 14, SealedSegments: 10}
		require.Equal(t, []history.CompactedTopic{want}, history.Summarize(c.meta.View()).Compacted)
		require.NotContains(t, scraper(t, c.meta.View)(), "compaction_blocked_segments t")

		c.partition(id).Segments[0].Page.Segments += merge.MaxUnsealedSegments // Uploading that many would take minutes.
		require.InDelta(t, merge.MaxUnsealedSegments+14, scraper(t, c.meta.View)()["compaction_blocked_segments t"], 0)
	})
}
