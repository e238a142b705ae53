package controller

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/storedtime"
)

// partitionTimes corrects times that belong to partitions, by their ids.
type partitionTimes = storedtime.Corrector[uint64]

// retentionInterval returns the time between two rounds of retention.
func retentionInterval(objectGrace time.Duration) time.Duration {
	return min(max(objectGrace, time.Second), 30*time.Second)
}

// planRetention returns up to limit trims that enforce retention.ms and retention.bytes. It trims only whole segments.
// It starts with the first partition id above lastID and wraps around, so that no partition starves when more trims are
// due than fit in one round.
func planRetention(view *fsm.View, uploads *partitionTimes, sealed cuts, nowMs int64, lastID uint64, limit int) []*metav1.TrimPartition {
	var trims []*metav1.TrimPartition
	waiting := findHolds(view)
	for t := range view.Topics() {
		if view.FollowsSourceRetention(t) {
			continue
		}
		c := t.EffectiveConfig()
		if view.RetentionPaused(t, nowMs) {
			c.RetentionMs = fsm.Unlimited
		}
		for _, id := range t.PartitionIDs {
			p, ok := view.Partition(id)
			if !ok {
				continue
			}
			if start := retentionStart(p, c, waiting, uploads, sealed, nowMs); start > p.LogStart {
				trims = append(trims, &metav1.TrimPartition{PartitionId: id, LogStartOffset: start, TimeMs: nowMs})
			}
		}
	}
	return takeTurn(trims, lastID, limit)
}

// takeTurn returns up to limit commands, starting with the first partition id above lastID.
func takeTurn[C interface{ GetPartitionId() uint64 }](commands []C, lastID uint64, limit int) []C {
	// The subtraction wraps around, so ids up to and including lastID sort last.
	order := func(c C) uint64 { return c.GetPartitionId() - lastID - 1 }
	slices.SortFunc(commands, func(a, b C) int { return cmp.Compare(order(a), order(b)) })
	return commands[:min(len(commands), limit)]
}

// retentionStart returns the offset to which retention trims a partition.
func retentionStart(p *fsm.Partition, c fsm.EffectiveConfig, waiting holds, uploads *partitionTimes, sealed cuts, nowMs int64) int64 {
	start := firstRetainedOffset(p, c, uploads, sealed, nowMs)
	if first, ok := waiting.first(p.ID); ok && first < start {
		longer := c
		longer.RetentionMs = c.WaitingRetentionMs()
		start = max(segmentStart(p, first, sealed), firstRetainedOffset(p, longer, uploads, sealed, nowMs))
	}
	return start
}

// segmentStart returns the first offset of the segment that has an offset, because retention trims only whole segments.
func segmentStart(p *fsm.Partition, offset int64, sealed cuts) int64 {
	s, ok := p.FindSegment(offset)
	switch {
	case !ok:
		return offset
	case s.Sealed() && s.BaseOffset < offset:
		return sealed.offset(cut{partitionID: p.ID, baseOffset: s.BaseOffset, uploadedBeforeMs: math.MinInt64, spareBytes: -1, endOffset: offset})
	default:
		return s.BaseOffset
	}
}

// firstRetainedOffset returns the first offset of a partition that retention keeps.
func firstRetainedOffset(p *fsm.Partition, c fsm.EffectiveConfig, uploads *partitionTimes, sealed cuts, nowMs int64) int64 {
	cutoffMs := int64(math.MinInt64)
	if c.RetentionMs != fsm.Unlimited && nowMs > math.MinInt64+c.RetentionMs {
		cutoffMs = nowMs - c.RetentionMs
	}
	start, bytes := p.LogStart, p.SegmentBytes()
	for i := range p.Segments {
		s := &p.Segments[i]
		if fsm.IsLost(s.Object) {
			continue // Lost records have no age, so they are deleted together with the segment that follows them.
		}
		_, storedMs := s.UploadTimes()
		uploadedMs := storedMs
		if storedMs < math.MaxInt64 {
			uploadedMs = uploads.Correct(p.ID, storedMs)
		}
		tooOld := uploadedMs < cutoffMs
		spareBytes := int64(-1)
		if c.RetentionBytes != fsm.Unlimited {
			spareBytes = bytes - c.RetentionBytes
		}
		bytes -= int64(s.SizeBytes)
		switch {
		case tooOld || int64(s.SizeBytes) <= spareBytes:
			start = s.EndOffset
		case s.Sealed() && (s.FirstUploadMs < cutoffMs || spareBytes >= 0):
			if offset := sealed.offset(cut{p.ID, s.BaseOffset, cutoffMs, spareBytes, 0}); offset > s.BaseOffset {
				start = max(start, offset)
			}
			return start
		case storedMs-uploadedMs > clustertime.Tolerance.Milliseconds():
			// The uploader's clock was ahead. Every new leader starts the segment's age at 0 again, so the segment is also
			// deleted together with a later one that is too old.
		default:
			return start
		}
	}
	return start
}

// applyRetention runs one round of retention, resuming after the partition at which the previous round stopped.
func (c *Controller) applyRetention(ctx context.Context) {
	now := time.Now() // The checks below cover the system clock. The majority's time may be up to a minute out of date.
	if offset, jumped := c.cfg.Clock.Jumped(); jumped {
		c.cfg.Logger.Warn("retention is paused because this node's clock jumped within the last hour", "clock_moved_by", offset.String())
		return
	}
	view := c.cfg.Metadata.View()
	c.uploadTimes.Sweep()
	c.tombstoneTimes.Sweep()
	c.deletionTimes.Sweep()
	trims, records := c.planDeletions(ctx, view, now.UnixMilli())
	expiries := planTombstoneExpiry(view, c.cfg.LastBackup(), &c.tombstoneTimes, now.UnixMilli(), c.cfg.ObjectGrace)
	topics := expiredTopics(view, &c.deletionTimes, now.UnixMilli())
	if len(trims)+len(records)+len(expiries)+len(topics) > 0 && c.cfg.Clock.Differs(ctx) {
		c.cfg.Logger.Warn("retention is paused because this node's clock differs from the clocks of most other nodes", "time", now.String())
		return
	}
	c.expireTopics(ctx, view, topics, now.UnixMilli())
	c.trim(ctx, view, trims)
	c.expireRecords(ctx, records)
	c.expireTombstones(ctx, view.FeatureLevel(), expiries)
}

// planDeletions plans retention, and reads the pages that it needs for that.
func (c *Controller) planDeletions(ctx context.Context, view *fsm.View, nowMs int64) ([]*metav1.TrimPartition, []*metav1.ExpireRecords) {
	pagesCtx, cancel := context.WithTimeout(ctx, cutTimeout)
	defer cancel()
	for sealed := make(cuts); ; {
		trims := planRetention(view, &c.uploadTimes, sealed, nowMs, c.lastTrimmedID, trimsPerRound)
		answered, err := sealed.answer(pagesCtx, c.cfg.Pages, view)
		if err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn("failed to read a page for retention; retrying in the next round", "error", err)
		}
		if !answered {
			return trims, planExpiry(view, &c.uploadTimes, sealed, nowMs, c.lastExpiredID, trimsPerRound)
		}
	}
}

// revived reports whether a queue has come to need records of a trim since that was planned, as after a redrive.
func revived(planned, current *fsm.View, t *metav1.TrimPartition) bool {
	for g := range current.ShareGroups("") {
		was, _ := planned.ShareStart(g.Name, t.GetPartitionId())
		now, _ := current.ShareStart(g.Name, t.GetPartitionId())
		if now.Retains && now.RetainFrom < t.GetLogStartOffset() && (!was.Retains || now.RetainFrom < was.RetainFrom) {
			return true
		}
	}
	return false
}

func (c *Controller) trim(ctx context.Context, planned *fsm.View, trims []*metav1.TrimPartition) {
	for _, t := range trims {
		c.lastTrimmedID = t.GetPartitionId()
		if revived(planned, c.cfg.Metadata.View(), t) { // The next round plans the trim again.
			continue
		}
		_, err := c.cfg.proposeWithTimeout(ctx, fsm.NewCommand(t))
		_, rejected := errors.AsType[*fsm.Rejection](err)
		switch {
		case err == nil:
			c.metrics.trims.Inc()
			c.cfg.Logger.Debug("retention advanced the log start offset", "partition_id", t.GetPartitionId(), "offset", t.GetLogStartOffset())
		case rejected: // The topic was deleted in the meantime.
		default:
			if ctx.Err() == nil {
				c.cfg.Logger.Warn("failed to apply retention; retrying in the next round", "error", err)
			}
			return
		}
	}
}
