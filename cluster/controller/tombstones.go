package controller

import (
	"context"
	"errors"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// planTombstoneExpiry returns the commands that allow compaction to remove the tombstones whose time is up.
//
// Besides delete.retention.ms, a tombstone must outlast every way to read an older value of its key. Readers may use
// replaced objects during the grace period, and a recovery restores the manifest of the last backup. The tombstones
// therefore stay for two grace periods, and until a backup includes the pass that removed the older values.
func planTombstoneExpiry(view, backup *fsm.View, since *partitionTimes, nowMs int64, objectGrace time.Duration) []*metav1.Command {
	if backup == nil || view.TombstonesPaused(nowMs) {
		return nil
	}
	var commands []*metav1.Command
	for t := range view.Topics() {
		config, compacted := t.CompactionConfig()
		if !compacted {
			continue
		}
		keepMs := max(config.DeleteRetentionMs, 2*objectGrace.Milliseconds())
		for _, id := range t.PartitionIDs {
			p, ok := view.Partition(id)
			if !ok || p.Tombstones.End == 0 || p.Tombstones.Expired || nowMs-since.Correct(id, p.Tombstones.SinceMs) < keepMs {
				continue
			}
			if saved, ok := backup.Partition(id); ok && saved.Tombstones == p.Tombstones {
				commands = append(commands, fsm.NewCommand(&metav1.ExpireTombstones{PartitionId: id, EndOffset: p.Tombstones.End}))
			}
		}
	}
	return commands
}

func (c *Controller) expireTombstones(ctx context.Context, featureLevel uint32, commands []*metav1.Command) {
	for cmd := range fsm.Batches(featureLevel, commands) {
		_, err := c.cfg.proposeWithTimeout(ctx, cmd)
		// A rejection means that the topic was deleted or altered in the meantime.
		if _, rejected := errors.AsType[*fsm.Rejection](err); err != nil && !rejected {
			if ctx.Err() == nil {
				c.cfg.Logger.Warn("failed to expire tombstones; retrying in the next round", "error", err)
			}
			return
		}
	}
}
