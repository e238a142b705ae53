package controller

import (
	"context"
	"errors"
	"math"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// rewritesPerRetention limits how often a segment is rewritten within retention.ms because records that it has kept
// were settled. Jobs with scattered due times would otherwise cause a rewrite of all such segments in every round.
const rewritesPerRetention = 8

// hold keeps the records from an offset on that a share partition has not settled.
type hold struct {
	start fsm.ShareStart
	from  int64
}

// holds has the holds of the partitions, by their ids.
type holds map[uint64][]hold

// findHolds returns what may wait in a queue or for a redrive.
func findHolds(view *fsm.View) holds {
	all := make(holds)
	for g := range view.ShareGroups("") {
		config := groupconfig.ShareOf(view.GroupConfig(g.Name))
		for _, t := range view.ShareTopics(g) {
			for _, id := range t.PartitionIDs {
				// Until the leader of a share partition has reported an offset, all of its unsettled records count.
				if start, _ := view.ShareStart(g.Name, id); config.RetainBacklog || config.Waits() && !start.Retains {
					all[id] = append(all[id], hold{start, start.Offset})
				} else if start.Retains {
					all[id] = append(all[id], hold{start, start.RetainFrom})
				}
			}
		}
		for _, name := range g.DeletedTopics { // The next worker adds a recreated topic, whose jobs must wait for it.
			if t, ok := view.Topic(name); ok && config.RetainBacklog && !g.HasTopic(t.UUID) {
				for _, id := range t.PartitionIDs {
					all[id] = append(all[id], hold{})
				}
			}
		}
		for _, t := range groupconfig.LetterTopics(view, g) {
			if fsm.IsLetterTopic(t.Name) && !config.RetainLetters {
				continue
			}
			for _, id := range t.PartitionIDs {
				start, _ := view.ShareStart(g.Name+fsm.RedriveSuffix, id) // All letters wait until that group has the topic.
				all[id] = append(all[id], hold{start, start.Offset})
			}
		}
	}
	return all
}

// first returns the lowest offset of a partition that may wait.
func (h holds) first(id uint64) (offset int64, ok bool) {
	offset = math.MaxInt64
	for i := range h[id] {
		offset = min(offset, h[id][i].from)
	}
	return offset, len(h[id]) > 0
}

// expiring returns the offsets that retention deletes from a partition in addition to its trim, because they are too
// old and do not wait.
func (h holds) expiring(p *fsm.Partition, c fsm.EffectiveConfig, uploads *partitionTimes, sealed cuts, nowMs int64) (due offsetset.Set) {
	if len(h[p.ID]) == 0 {
		return nil
	}
	end := min(firstRetainedOffset(p, c, uploads, sealed, nowMs), p.StableEnd())
	if c.Compacted { // Without a tombstone or a newer value, a job that stays would become the value of its key again.
		end = min(end, p.CompactedEnd)
	}
	due.Add(retentionStart(p, c, h, uploads, sealed, nowMs), end)
	due = due.Without(p.EmptyOffsets())
	for i := 0; i < len(h[p.ID]) && len(due) > 0; i++ {
		due = due.Without(h[p.ID][i].start.UnsettledFrom(h[p.ID][i].from))
	}
	return due
}

// planExpiry returns up to limit commands that delete the records behind those that wait. Partitions take turns as
// in planRetention.
func planExpiry(view *fsm.View, uploads *partitionTimes, sealed cuts, nowMs int64, lastID uint64, limit int) []*metav1.ExpireRecords {
	if view.FeatureLevel() < fsm.FeatureLevelSafeDefaults {
		return nil
	}
	var commands []*metav1.ExpireRecords
	waiting := findHolds(view)
	for t := range view.Topics() {
		// The source may have queues that are not copied, so only its log start offset proves that nobody needs a record.
		if view.FollowsSourceRetention(t) || view.RetentionPaused(t, nowMs) {
			continue
		}
		c := t.EffectiveConfig()
		for p := range view.PartitionsOf(t) {
			due := waiting.expiring(p, c, uploads, sealed, nowMs)
			if len(due) > 0 {
				due = due.Without(rewrittenBetween(p, nowMs-c.RetentionMs/rewritesPerRetention, nowMs))
			}
			if len(due) > 0 {
				commands = append(commands, &metav1.ExpireRecords{
					PartitionId: p.ID, Offsets: due.Encode(), ShareGeneration: view.ShareGeneration(), TimeMs: nowMs,
				})
			}
		}
	}
	return takeTurn(commands, lastID, limit)
}

// rewrittenBetween returns the offsets before the last expired one whose segments were written within a period.
func rewrittenBetween(p *fsm.Partition, fromMs, toMs int64) (offsets offsetset.Set) {
	end := p.Expired().End()
	for i := 0; i < len(p.Segments) && p.Segments[i].BaseOffset < end; i++ {
		s := &p.Segments[i]
		if ms := fsm.ObjectCreatedMs(s.Object); !s.Sealed() && ms > fromMs && ms <= toMs {
			offsets.Add(s.BaseOffset, min(s.EndOffset, end))
		}
	}
	return offsets
}

func (c *Controller) expireRecords(ctx context.Context, commands []*metav1.ExpireRecords) {
	for _, e := range commands {
		c.lastExpiredID = e.GetPartitionId()
		_, err := c.cfg.proposeWithTimeout(ctx, fsm.NewCommand(e))
		// A rejection means that the topic was deleted in the meantime.
		if _, rejected := errors.AsType[*fsm.Rejection](err); err != nil && !rejected {
			if ctx.Err() == nil {
				c.cfg.Logger.Warn("failed to apply retention; retrying in the next round", "error", err)
			}
			return
		}
	}
}
