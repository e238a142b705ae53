package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/history"
	"github.com/streamhouse/streamhouse/storage/inventory"
)

// describeHistory returns the figures that this node's metadata has, and the shards that have sealed segments.
func (a *Cluster) describeHistory(ctx context.Context, view *fsm.View) (_ *streamhousev1.HistoryStatus, sealedShards []uint32) {
	s := history.Summarize(view)
	h := &streamhousev1.HistoryStatus{
		EntriesInMemory: s.Entries, SealedSegments: s.SealedSegments, QueuedSegments: s.QueuedSegments,
		PageReferences: s.References, PageBytes: s.PageBytes, NewestGeneration: s.NewestGeneration, UnsweptGenerations: s.UnsweptGenerations,
		AuditRatio: s.AuditRatio, AuditedMs: s.AuditedMs,
		// The janitor also audits a small cluster in batches if its bucket has too many kept orphans.
		ListedWhole: inventory.Lister{}.FitsOneBatch(view) && view.Generations().AuditNext == 0,
	}
	if level := view.FeatureLevel(); level < fsm.FeatureLevelHistory {
		h.Obstacle = fmt.Sprintf("the cluster is at feature level %d, but sealing requires level %d; upgrade all nodes and finish the upgrade",
			level, fsm.FeatureLevelHistory)
	}
	for _, t := range s.Compacted {
		if !a.locator.IsHidden(ctx, access.Topic(t.Name)) {
			h.CompactedTopics = append(h.CompactedTopics, &streamhousev1.SealedCompactedTopic{
				Name: t.Name, State: t.State.String(), Segments: t.Segments, SealedSegments: t.SealedSegments, Explanation: explainSealed(t.State),
			})
		}
	}
	return h, slices.Sorted(maps.Keys(s.SealedShards))
}

// addScrubProgress adds up the reports of the nodes that lead sealedShards. The sum is unknown if one is missing.
func addScrubProgress(h *streamhousev1.HistoryStatus, sealedShards []uint32, leaders map[uint32]string, reports nodeReports) {
	var (
		scrubbed int64
		passesMs []int64
		counted  = make(map[string]bool)
	)
	for _, number := range sealedShards {
		leader := leaders[number]
		r := historyReport(reports[leader])
		switch {
		case leader == "":
			h.ScrubObstacle = fmt.Sprintf("shard %d has no leader", number)
			return
		case r == nil:
			h.ScrubObstacle = fmt.Sprintf("the leader %s did not report", leader)
			return
		case counted[leader]:
			continue
		case r.GetScrubDisabled():
			h.ScrubObstacle = fmt.Sprintf("the scrubber is disabled on the leader %s (--scrub-bytes-per-second 0)", leader)
		}
		counted[leader] = true
		scrubbed += r.GetScrubbedSegments()
		passesMs = append(passesMs, r.GetScrubbedMs())
	}
	h.ScrubbedSegments = new(min(scrubbed, h.GetSealedSegments())) // The leaders' metadata may differ from this node's.
	if len(passesMs) > 0 {
		h.ScrubbedMs = slices.Min(passesMs)
	}
}

func historyReport(r *routing.NodeReport) *streamhousev1.HistoryReport {
	if r == nil {
		return nil
	}
	return r.History
}
