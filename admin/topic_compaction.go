package admin

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/units"
	"github.com/streamhouse/streamhouse/shard/merge"
)

// describeCompaction returns the compaction state of each of t.Partitions, or nil if the topic does not have the
// compact policy.
func (a *Topics) describeCompaction(ctx context.Context, t *locate.TopicInfo) []*streamhousev1.PartitionCompaction {
	if !t.EffectiveConfig().Compacted {
		return nil
	}
	leaders := make(map[uint32]string)
	for _, p := range t.Partitions {
		leaders[p.Shard] = p.Leader
	}
	view := a.meta.View()
	progress := a.queryReports(ctx, slices.Collect(maps.Values(leaders))).mergeProgress(view, leaders)
	config, _ := t.CompactionConfig()
	policy, now := a.cfg.MergePolicy, time.Now()
	out := make([]*streamhousev1.PartitionCompaction, len(t.Partitions))
	tooLarge := sync.OnceValue(func() bool { return merge.TooLargeToUnseal(view, t.Topic) })
	for i, p := range t.Partitions {
		c := policy.Compaction(view, t.Topic, p.Partition, now)
		if c.State == merge.CompactionUnsealing && tooLarge() {
			c.State = merge.CompactionTooLarge
		}
		out[i] = &streamhousev1.PartitionCompaction{
			State: c.State.String(), Explanation: explainCompaction(t.Topic, p.Partition, c, progress[p.Shard], now),
			CompactedEndOffset: p.CompactedEnd, DirtyRatio: c.DirtyRatio, LastPassMs: p.CompactedMs, DueMs: c.DueSinceMs,
			TombstonesEndOffset: p.Tombstones.End,
		}
		if p.Tombstones.End > 0 {
			out[i].TombstonesUntilMs = policy.TombstonesUntilMs(p.Tombstones, config)
		}
	}
	return out
}

// explainCompaction says what the next pass over a partition is waiting for. It omits the text of a failure, because
// the caller may lack the permission to describe the cluster.
func explainCompaction(t *fsm.Topic, p *fsm.Partition, c merge.Compaction, progress mergeProgress, now time.Time) string {
	switch {
	case t.CompactionHeld:
		return "held since the upgrade"
	case c.State == merge.CompactionHeld:
		return progress.Obstacle // the feature level
	case c.State == merge.CompactionUnsealing || c.State == merge.CompactionTooLarge:
		return explainSealed(c.State) // The metadata leader unseals, so the obstacles of the shard do not apply yet.
	}
	config, _ := t.CompactionConfig()
	text, f := explainState(config, p, c, now), progress.LastFailure
	switch {
	case progress.Obstacle != "":
		return text + "; " + progress.Obstacle
	case c.State != merge.CompactionDue:
		return text
	case f != nil && f.Reason == merge.Compact.String() && f.TimeMs >= c.DueSinceMs:
		return fmt.Sprintf("%s; a pass in this shard failed %s ago, see streamhouse cluster storage", text, units.FormatAge(now.Sub(time.UnixMilli(f.TimeMs))))
	default:
		return text + "; running or waiting for its turn"
	}
}

// explainSealed says why a topic with sealed segments is not compacted, and what to do.
func explainSealed(state merge.CompactionState) string {
	if state == merge.CompactionTooLarge {
		return fmt.Sprintf("a topic with more than %d segments is too large to unseal and is not compacted; "+
			"delete its oldest records, or set cleanup.policy=delete", merge.MaxUnsealedSegments)
	}
	return "the first pass waits until the metadata leader has unsealed the history, which needs no action"
}

func explainState(config fsm.CompactionConfig, p *fsm.Partition, c merge.Compaction, now time.Time) string {
	untilDue := time.UnixMilli(c.DueSinceMs).Sub(now)
	switch c.State {
	case merge.CompactionClean:
		if len(p.Segments) == 0 {
			return "no uploaded records"
		}
		return "all uploaded records are compacted"
	case merge.CompactionOpenTransaction:
		return "the new records wait for an open transaction to end"
	case merge.CompactionTooYoung:
		return "the new records are younger than min.compaction.lag.ms"
	case merge.CompactionBelowRatio:
		// Rounding down keeps a share just below the threshold from looking as if it had reached it.
		text := fmt.Sprintf("dirty %.0f%% of %.4g%% (min.cleanable.dirty.ratio)", math.Floor(100*c.DirtyRatio), 100*config.MinDirtyRatio)
		if c.DueSinceMs != 0 {
			text += ", or in " + units.FormatAge(untilDue)
		}
		return text
	case merge.CompactionSettling:
		return "few new records; waiting up to " + units.FormatAge(untilDue) + " for more"
	default:
		return "due for " + units.FormatAge(-untilDue)
	}
}
