package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/merge"
)

// GetClusterStorage surveys all shards. The figures come from this node's metadata, so they are complete even if a
// shard has no leader.
func (a *Cluster) GetClusterStorage(ctx context.Context, _ *streamhousev1.GetClusterStorageRequest) (*streamhousev1.GetClusterStorageResponse, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	view, current := a.locator.CurrentView(ctx)
	now, policy := time.Now(), a.cfg.MergePolicy
	s := &streamhousev1.GetClusterStorageResponse{
		TimeMs: now.UnixMilli(), ObjectStore: cmp.Or(a.cfg.ObjectStore, view.ObjectStore()), Outdated: !current,
		ObjectGraceMs: policy.ObjectGrace.Milliseconds(), PurgeWithinMs: policy.PurgeWithin.Milliseconds(),
		HeldTopics: slices.DeleteFunc(merge.HeldTopics(view), func(name string) bool { return a.locator.IsHidden(ctx, access.Topic(name)) }),
	}
	surveyed := make(map[uint32]*merge.Shard)
	for _, sh := range policy.Survey(view, now, merge.Scope{}) {
		surveyed[sh.Number] = sh
	}
	leaders := a.shardLeaders(ctx, view)
	metadataLeader, _ := a.meta.Leader()
	reports := a.queryReports(ctx, append(slices.Collect(maps.Values(leaders)), metadataLeader))
	s.ReleasedObjects, s.OldestMarkedMs = countReleased(view, now.Add(-policy.ObjectGrace), oldestOverdueMarkMs(reports[metadataLeader]))
	var sealedShards []uint32
	s.History, sealedShards = a.describeHistory(ctx, view)
	addScrubProgress(s.History, sealedShards, leaders, reports)
	if sizeBytes := historyReport(reports[metadataLeader]).GetBackupBytes(); sizeBytes > 0 {
		s.History.BackupBytes = &sizeBytes
	}
	progress := reports.mergeProgress(view, leaders)
	for _, sh := range view.Shards() {
		found := cmp.Or(surveyed[sh.Number], &merge.Shard{Number: sh.Number}) // a survey omits the shards without partitions
		s.Shards = append(s.Shards, describeStorage(found, leaders[sh.Number], progress[sh.Number]))
	}
	return s, nil
}

func describeStorage(sh *merge.Shard, leader string, progress mergeProgress) *streamhousev1.ShardStorage {
	out := &streamhousev1.ShardStorage{
		Shard: sh.Number, Leader: leader, Objects: int64(sh.Objects), Segments: int64(sh.Segments),
		LiveBytes: sh.LiveBytes, DeadBytes: sh.DeadBytes, DeadSinceMs: sh.DeadSinceMs,
		Obstacle: progress.Obstacle, LastFailure: progress.LastFailure.Proto(),
	}
	for _, why := range merge.Reasons {
		if due := sh.Due[why]; due.Items > 0 {
			out.Due = append(out.Due, &streamhousev1.DueWork{Reason: why.String(), Items: int64(due.Items), SinceMs: due.SinceMs})
		}
	}
	return out
}

// countReleased counts the objects that await their deletion, with an estimate for the release queue.
//
// Below fsm.FeatureLevelHistory, the metadata may keep an object's mark after the deletion, so an object counts as
// deleted after its grace period, unless the janitor is stuck at an older or equal mark. From that level on, a mark
// goes with its object, and its age proves nothing, because the release queue backdates it.
func countReleased(view *fsm.View, graceStart time.Time, oldestOverdueMarkMs int64) (objects, oldestMarkedMs int64) {
	for range view.UnusedObjects() {
		objects++
	}
	fromMs := cmp.Or(oldestOverdueMarkMs, graceStart.UnixMilli())
	for o := range view.DroppedObjects() {
		if o.DroppedMs >= fromMs || view.FeatureLevel() >= fsm.FeatureLevelHistory {
			objects++
			oldestMarkedMs = min(cmp.Or(oldestMarkedMs, o.DroppedMs), o.DroppedMs)
		}
	}
	var queued fsm.Usage
	for queue := range view.ReleaseQueues() {
		for i := range queue {
			queued = queued.Plus(queue[i].Page.Usage)
			oldestMarkedMs = min(cmp.Or(oldestMarkedMs, queue[i].DeletedMs), queue[i].DeletedMs)
		}
	}
	return objects + queued.Objects(), oldestMarkedMs
}

// oldestOverdueMarkMs reads the report of the metadata leader, whose janitor deletes the objects. It returns 0 if no
// deletion is overdue, or if the leader does not say.
func oldestOverdueMarkMs(report *routing.NodeReport) int64 {
	if report == nil || report.Merges == nil {
		return 0
	}
	return report.Merges.OldestOverdueMarkMs
}

// shardLeaders returns the node id of each shard's leader, or "" if it is unknown.
func (a *Cluster) shardLeaders(ctx context.Context, view *fsm.View) map[uint32]string {
	found := make(map[uint32]*routing.LeaderInfo)
	for _, sh := range view.Shards() {
		found[sh.Number] = new(routing.LeaderInfo)
	}
	a.locator.FindLeaders(ctx, found)
	leaders := make(map[uint32]string, len(found))
	for number, leader := range found {
		leaders[number] = leader.NodeID
	}
	return leaders
}
