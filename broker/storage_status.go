package broker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/merge"
)

// StorageStatus describes the records in the object store.
type StorageStatus struct {
	Time        time.Time
	ObjectStore string
	// Outdated means that this node could not confirm that its metadata is current.
	Outdated bool
	Policy   merge.Policy
	Shards   []ShardStorage
	// ReleasedObjects counts the objects that only await their deletion. OldestMarkedMs is when the oldest of them was
	// marked for deletion, or 0 if none is marked.
	ReleasedObjects int
	OldestMarkedMs  int64
	// HeldTopics lists the topics whose compaction is held, as far as the caller may describe them.
	HeldTopics []string
}

// ShardStorage describes what a shard stores, and whether its leader works on what is due.
type ShardStorage struct {
	*merge.Shard
	MergeProgress

	Leader string // node id, or "" if unknown
}

// MergeProgress is what a shard's leader reports about the shard's merges, purges and compaction.
type MergeProgress struct {
	// Obstacle explains why the work does not run or may not run. It is "" if no obstacle is known.
	Obstacle string
	// LastFailure is nil if there was none, or the leader did not respond.
	LastFailure *routing.MergeFailure
}

// StorageStatus surveys all shards. The figures come from this node's metadata, so they are complete even if a shard has
// no leader.
func (b *Broker) StorageStatus(ctx context.Context) (*StorageStatus, error) {
	if err := b.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	current := b.locator.CatchUp(ctx)
	view := b.meta.View()
	s := &StorageStatus{
		Time: time.Now(), ObjectStore: cmp.Or(b.cfg.ObjectStore, view.ObjectStore()), Outdated: !current, Policy: b.cfg.MergePolicy,
		HeldTopics: slices.DeleteFunc(merge.HeldTopics(view), func(name string) bool { return b.locator.IsHidden(ctx, access.Topic(name)) }),
	}
	s.countReleased(view, b.oldestOverdueMarkMs(ctx))
	surveyed := make(map[uint32]*merge.Shard)
	for _, sh := range s.Policy.Survey(view, s.Time, merge.Scope{}) {
		surveyed[sh.Number] = sh
	}
	leaders := b.shardLeaders(ctx, view)
	progress := b.mergeProgress(ctx, view, leaders)
	for _, sh := range view.Shards() {
		s.Shards = append(s.Shards, ShardStorage{
			Shard:  cmp.Or(surveyed[sh.Number], &merge.Shard{Number: sh.Number}), // a survey omits the shards without partitions
			Leader: leaders[sh.Number], MergeProgress: progress[sh.Number],
		})
	}
	return s, nil
}

// countReleased counts the objects that await their deletion. The metadata keeps an object's mark for days after the
// deletion, so an object counts as deleted after its grace period, unless the janitor is stuck at an older or equal mark.
func (s *StorageStatus) countReleased(view *fsm.View, oldestOverdueMarkMs int64) {
	for range view.UnusedObjects() {
		s.ReleasedObjects++
	}
	fromMs := cmp.Or(oldestOverdueMarkMs, s.Time.Add(-s.Policy.ObjectGrace).UnixMilli())
	for o := range view.DroppedObjects() {
		if o.DroppedMs >= fromMs {
			s.ReleasedObjects++
			s.OldestMarkedMs = min(cmp.Or(s.OldestMarkedMs, o.DroppedMs), o.DroppedMs)
		}
	}
}

// oldestOverdueMarkMs asks the metadata leader, whose janitor deletes the objects. It returns 0 if no deletion is overdue,
// or if the leader does not say.
func (b *Broker) oldestOverdueMarkMs(ctx context.Context) int64 {
	leader, ok := b.meta.Leader()
	if !ok {
		return 0
	}
	report := b.report(ctx, leader)
	if report == nil || report.Merges == nil {
		return 0
	}
	return report.Merges.OldestOverdueMarkMs
}

// shardLeaders returns the node id of each shard's leader, or "" if it is unknown.
func (b *Broker) shardLeaders(ctx context.Context, view *fsm.View) map[uint32]string {
	found := make(map[uint32]*routing.LeaderInfo)
	for _, sh := range view.Shards() {
		found[sh.Number] = new(routing.LeaderInfo)
	}
	b.locator.FindLeaders(ctx, found)
	leaders := make(map[uint32]string, len(found))
	for number, leader := range found {
		leaders[number] = leader.NodeID
	}
	return leaders
}

// mergeProgress asks each of the given leaders for its report, and returns the result by shard.
func (b *Broker) mergeProgress(ctx context.Context, view *fsm.View, leaders map[uint32]string) map[uint32]MergeProgress {
	nodes := slices.Compact(slices.Sorted(maps.Values(leaders)))
	reports := make([]*routing.NodeReport, len(nodes))
	forEachConcurrently(len(nodes), func(i int) {
		if nodes[i] != "" {
			reports[i] = b.report(ctx, nodes[i])
		}
	})
	out := make(map[uint32]MergeProgress, len(leaders))
	for number, leader := range leaders {
		report := reports[slices.Index(nodes, leader)]
		out[number] = MergeProgress{Obstacle: mergeObstacle(view.FeatureLevel(), leader, report), LastFailure: lastFailure(report, number)}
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
