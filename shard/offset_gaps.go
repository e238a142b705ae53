package shard

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// The leader commits the segment of an offset gap without the shard's log, as a mirror does. The log then starts after
// the gap, with a seed entry after a recovery and with an advance entry after a forced promotion, so it never has a gap
// itself.

// fillGaps commits a segment for each pending offset gap of the partitions that this shard holds. It retries until the
// view has them all, or until ctx is done.
func (s *Shard) fillGaps(ctx context.Context, ids []uint64) error {
	backoff := pause.Backoff{Min: minUploadBackoff, Max: maxUploadBackoff}
	for {
		view := s.cfg.Metadata.View()
		var pending []*fsm.Partition
		for _, id := range ids {
			if p, ok := view.Partition(id); ok && len(pending) < maxSharedPartitions {
				if _, due := p.PendingGapEnd(); due && s.awaitsAdvance(view, p) {
					pending = append(pending, p)
				}
			}
		}
		if len(pending) == 0 {
			return nil
		}
		err := s.uploadGaps(ctx, view, pending)
		if err == nil {
			continue
		}
		if ctx.Err() != nil {
			return err
		}
		s.log.WarnContext(ctx, "failed to upload the offset gaps; retrying", "error", err)
		if err := pause.For(ctx, backoff.Next()); err != nil {
			return err
		}
	}
}

// uploadGaps writes one object with the pending gaps of some partitions, and waits until the view has the outcome of
// its commit.
func (s *Shard) uploadGaps(ctx context.Context, view *fsm.View, partitions []*fsm.Partition) error {
	descriptions := make([]segment.Partition, len(partitions))
	eg, egCtx := errgroup.WithContext(ctx)
	eg.SetLimit(recoveryConcurrency)
	for i, p := range partitions {
		eg.Go(func() (err error) {
			descriptions[i], err = s.describeGap(egCtx, view, p)
			return err
		})
	}
	if err := eg.Wait(); err != nil {
		return err
	}
	name, w := upload.NewObject(view, s.cfg.NodeID, s.cfg.Shard)
	for i, p := range partitions {
		end, _ := p.PendingGapEnd()
		w.BeginRange(descriptions[i], p.NextBase(), end)
		w.Append(record.NewGapFiller(p.NextBase(), end), end-1)
	}
	obj, err := w.Finish()
	if err != nil {
		return fmt.Errorf("build object %s: %w", name, err)
	}
	for _, p := range partitions {
		s.cfg.Metrics.countSegments(view, p.ID, 1, 0)
	}
	if err := s.putObject(ctx, name, obj, nil); err != nil {
		return fmt.Errorf("put object %s: %w", name, err)
	}
	if _, _, _, err := s.commitSegments(ctx, name, obj); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return s.cfg.Metadata.Barrier(ctx)
}

// describeGap returns the description of the segment of a partition's pending gap. The filler does not advance the data
// end. The unfinished transactions are listed as aborted, so that they get their markers after the gap.
func (s *Shard) describeGap(ctx context.Context, view *fsm.View, p *fsm.Partition) (segment.Partition, error) {
	d := upload.Describe(view, p)
	d.Transactions = &segment.Transactions{DataEnd: p.DataEnd()}
	if p.LogStart > p.UploadedEnd {
		d.Merge.LogStart = p.LogStart // see buildObject
	}
	parts, err := s.unfinishedParts(ctx, p)
	end, _ := p.PendingGapEnd()
	for _, o := range parts {
		d.Transactions.Aborted = append(d.Transactions.Aborted, record.AbortedRange{ProducerID: o.ProducerID, First: o.First, Last: end})
	}
	return d, err
}

const (
	// maxPendingOffsets is the number of a partition's offsets that may await their upload before the leader rejects
	// writes. An offset gap then exceeds all offsets that a recovery can lose, including those of the writes that were in
	// flight.
	maxPendingOffsets = fsm.OffsetGap / 2
	// backlogCheckOffsets is the number of a partition's offsets after which a replica checks that limit again.
	backlogCheckOffsets = 1 << 20
)

func (p *partition) hasLongBacklog() bool { return p != nil && p.next-p.uploaded >= maxPendingOffsets }

// updateLongBacklogLocked records whether any partition has reached maxPendingOffsets, so that a write normally needs
// no lock for that check.
func (f *replicaFSM) updateLongBacklogLocked() {
	found := false
	for _, p := range f.state.partitions {
		found = found || p.hasLongBacklog()
	}
	f.longBacklog.Store(found)
}

// checkBacklog returns errLongBacklog if the partition of a batch has reached maxPendingOffsets.
func (f *replicaFSM) checkBacklog(batches []AppendBatch) error {
	if !f.longBacklog.Load() {
		return nil
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	if slices.ContainsFunc(batches, func(b AppendBatch) bool { return f.state.partitions[b.PartitionID].hasLongBacklog() }) {
		return errLongBacklog
	}
	return nil
}
