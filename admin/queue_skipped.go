package admin

import (
	"context"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// resetEffect is what a restart does to a share partition.
type resetEffect struct{ previousOffset, skipped int64 }

// accountForReset returns the effect of each restart of a command, and adds the skipped records to the drops of the
// partition. The command also carries the drops that the leader has not saved yet, which would end with the old generation.
func (a *Queues) accountForReset(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup) []resetEffect {
	effects, accounts := make([]resetEffect, len(c.GetRestart())), view.FeatureLevel() >= fsm.FeatureLevelQueueAccounting
	for i, p := range a.router.QueuePartitionsForReset(ctx, view, c) {
		o, d := c.GetRestart()[i], p.GetDropped()
		saved, consumed := view.ShareStart(c.GetGroup(), o.GetPartitionId())
		if !consumed {
			continue
		}
		drops := fsm.ShareDrops{
			Failed: d.GetFailed(), Deleted: d.GetDeleted(), Compacted: d.GetCompacted(), Skipped: d.GetSkipped(),
			LastMs: d.GetLastMs(), UnusableDueTimes: p.GetUnusableDueTimes(),
		}
		// Without a count from the leader, all offsets that are not known to be settled count, so that no drop goes unreported.
		settled := saved.Settled()
		if stored, ok := view.Partition(o.GetPartitionId()); ok {
			settled = settled.Union(stored.OffsetGaps)
		}
		switch unknown := settled.CountMissing(p.GetStartOffset(), o.GetOffset()); {
		case p.GetUnavailable() && unknown > 0:
			drops.Skipped, drops.LastMs = drops.Skipped+unknown, clustertime.Now().UnixMilli()
		case !accounts && drops.Skipped == 0: // The leader may be too old to count.
			drops.Skipped = min(unknown, queueLag(p.GetCounts()))
		}
		if effects[i] = (resetEffect{p.GetStartOffset(), drops.Skipped - saved.Drops.Skipped}); accounts {
			o.Drops = drops.Proto()
		}
	}
	return effects
}
