package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
)

// report returns a node's report, or nil if the node does not respond or its release does not support reports.
func (a *core) report(ctx context.Context, nodeID string) *routing.NodeReport {
	if nodeID == a.cfg.NodeID {
		return a.cfg.Report(ctx)
	}
	if !a.locator.Alive(nodeID) {
		return nil
	}
	return a.router.Report(ctx, nodeID)
}

// mergeProgress is what a shard's leader reports about the shard's merges, purges and compaction.
type mergeProgress struct {
	// Obstacle explains why the work does not run or may not run. It is "" if no obstacle is known.
	Obstacle string
	// LastFailure is nil if there was none, or the leader did not respond.
	LastFailure *routing.MergeFailure
}

// nodeReports holds the result of report, by node id.
type nodeReports map[string]*routing.NodeReport

// queryReports queries each of the given nodes once. It ignores the id "".
func (a *core) queryReports(ctx context.Context, nodes []string) nodeReports {
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	reports := make([]*routing.NodeReport, len(nodes))
	forEachConcurrently(len(nodes), func(i int) {
		if nodes[i] != "" {
			reports[i] = a.report(ctx, nodes[i])
		}
	})
	out := make(nodeReports, len(nodes))
	for i, id := range nodes {
		out[id] = reports[i]
	}
	return out
}

// mergeProgress returns what the given leaders have reported, by shard.
func (r nodeReports) mergeProgress(view *fsm.View, leaders map[uint32]string) map[uint32]mergeProgress {
	out := make(map[uint32]mergeProgress, len(leaders))
	for number, leader := range leaders {
		report := r[leader]
		out[number] = mergeProgress{Obstacle: mergeObstacle(view.FeatureLevel(), leader, report), LastFailure: lastFailure(report, number)}
	}
	return out
}

// mergeObstacle explains why a leader does not merge. report is nil if the leader did not respond. A leader that runs a
// release without merges keeps the feature level too low.
func mergeObstacle(featureLevel uint32, leader string, report *routing.NodeReport) string {
	switch {
	case featureLevel < fsm.FeatureLevelMerges:
		return fmt.Sprintf("the cluster is at feature level %d, but merges and compaction require level %d; upgrade all nodes and finish the upgrade",
			featureLevel, fsm.FeatureLevelMerges)
	case leader == "":
		return "no leader"
	case report == nil || report.Merges == nil:
		return fmt.Sprintf("the leader %s did not respond", leader)
	case report.Merges.Disabled:
		return fmt.Sprintf("merges and compaction are disabled on the leader %s (--merge-bytes-per-second 0)", leader)
	case report.ObjectStoreError != "":
		return fmt.Sprintf("the leader %s cannot reach the object store", leader)
	case report.Merges.Paused:
		return fmt.Sprintf("paused on the leader %s while uploads are behind or the object store throttles it", leader)
	default:
		return ""
	}
}

func lastFailure(report *routing.NodeReport, shard uint32) *routing.MergeFailure {
	if report == nil || report.Merges == nil {
		return nil
	}
	for _, f := range report.Merges.Failures {
		if f.Shard == shard {
			return &f
		}
	}
	return nil
}
