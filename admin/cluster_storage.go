package admin

import (
	"cmp"
	"context"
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

// StorageStatus surveys all shards. The figures come from this node's metadata, so they are complete even if a shard has
// no leader.
func (a *Cluster) StorageStatus(ctx context.Context) (*StorageStatus, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	current := a.locator.CatchUp(ctx)
	view := a.meta.View()
	s := &StorageStatus{
		Time: time.Now(), ObjectStore: cmp.Or(a.cfg.ObjectStore, view.ObjectStore()), Outdated: !current, Policy: a.cfg.MergePolicy,
		HeldTopics: slices.DeleteFunc(merge.HeldTopics(view), func(name string) bool { return a.locator.IsHidden(ctx, access.Topic(name)) }),
	}
	s.countReleased(view, a.oldestOverdueMarkMs(ctx))
	surveyed := make(map[uint32]*merge.Shard)
	for _, sh := range s.Policy.Survey(view, s.Time, merge.Scope{}) {
		surveyed[sh.Number] = sh
	}
	leaders := a.shardLeaders(ctx, view)
	progress := a.mergeProgress(ctx, view, leaders)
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
func (a *Cluster) oldestOverdueMarkMs(ctx context.Context) int64 {
	leader, ok := a.meta.Leader()
	if !ok {
		return 0
	}
	report := a.report(ctx, leader)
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
