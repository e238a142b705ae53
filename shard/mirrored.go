package shard

import (
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// A mirror commits segments to the manifest without the shard's log, so the manifest of a mirrored partition can be ahead
// of its leader. The leader follows it with advance entries. Two invariants hide the difference from clients:
//
//   - The leader proposes a batch only if its view has the promotion, and it has applied the last advance. The batch
//     therefore gets an offset that no mirrored record has, and follows the offset gap of a forced promotion.
//   - The leader rejects an offset as out of range only after CatchUp, because any node may already have served records from a
//     newer manifest.

// catchUpTimeout limits how long a request waits for a metadata barrier and an advance entry.
const catchUpTimeout = time.Second

// runAdvances follows the manifest while this replica is the leader. It skips the partitions that are moving, which runMove
// advances once the outcome is applied.
func (s *Shard) runAdvances(ctx context.Context) {
	var cursor fsm.TopicCursor
	for ctx.Err() == nil {
		changed := s.cfg.Metadata.Watch()
		view := s.cfg.Metadata.View()
		ids, ok := view.PartitionsChangedSince(cursor)
		if !ok {
			ids = storedPartitionIDs(view)
		}
		cursor = view.TopicCursor()
		s.logAdvances(ctx, ids)
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func storedPartitionIDs(view *fsm.View) (ids []uint64) {
	for t := range view.StoredTopics() {
		ids = append(ids, t.PartitionIDs...)
	}
	return ids
}

// logAdvances advances those of the partitions that are behind their mirrored segments or an offset gap. It retries
// until ctx is done, because Raft rejects entries during a leader transfer, which may fail.
func (s *Shard) logAdvances(ctx context.Context, ids []uint64) {
	if s.fillGaps(ctx, ids) != nil {
		return
	}
	for items := range slices.Chunk(s.dueAdvances(ids), maxAdvancedPartitions) {
		_ = retryMoveStep(ctx, func() error { _, err := s.propose(ctx, encodeAdvance(s.nowMs(), items)); return err })
	}
}

func (s *Shard) dueAdvances(ids []uint64) (items []advance) {
	view := s.cfg.Metadata.View()
	for _, id := range ids {
		if p, ok := view.Partition(id); ok && s.awaitsAdvance(view, p) {
			end := min(view.FirstLoggedOffset(p), p.NextBase()) // A gap that is newer than fillGaps has to wait for its segment.
			items = append(items, advance{partitionID: id, end: end, dataEnd: min(p.DataEnd(), end), transactional: p.HasTransactions()})
		}
	}
	return items
}

// isBehindManifest reports whether the applied state of a partition ends before its mirrored segments or its last
// offset gap.
func (s *Shard) isBehindManifest(view *fsm.View, p *fsm.Partition) bool {
	end := view.FirstLoggedOffset(p)
	return end > 0 && p.UploadedEnd <= end && s.storedEnd(p.ID) < end // a later upload proves the last advance
}

// awaitsAdvance reports whether this shard holds a partition and has yet to advance it.
func (s *Shard) awaitsAdvance(view *fsm.View, p *fsm.Partition) bool {
	return s.isBehindManifest(view, p) && (s.hasArrived(p.ID) || p.Shard == s.cfg.Shard && s.Holds(p.ID))
}

// waitAdvanced blocks until this replica has applied the advance to a partition's first logged offset in the view.
func (s *Shard) waitAdvanced(ctx context.Context, view *fsm.View, p *fsm.Partition) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	end := view.FirstLoggedOffset(p)
	err := s.wait(ctx, p.ID, func(p *partition) bool { return p.next >= end })
	if err != nil && ctx.Err() != nil {
		return errBehindManifest
	}
	return err
}

// currentView returns the view after a metadata barrier.
func (s *Shard) currentView(ctx context.Context) (*fsm.View, error) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if s.cfg.Metadata.Barrier(ctx) != nil {
		return nil, errBehindManifest
	}
	return s.cfg.Metadata.View(), nil
}

// isNewer reports whether a partition was created after the view, which then cannot tell whether it is mirrored.
func isNewer(view *fsm.View, partitionID uint64) bool {
	_, ok := view.Partition(partitionID)
	return !ok && !view.PartitionDeleted(partitionID)
}

// CatchUp blocks until LeaderBounds includes every record that a mirror had committed to the partition before the call. It
// returns immediately for an ordinary partition. Its errors are those of LeaderBounds, and all of them can be retried.
func (s *Shard) CatchUp(ctx context.Context, partitionID uint64) (err error) {
	view := s.cfg.Metadata.View()
	if _, mirrored := view.MirroredTopic(partitionID); mirrored || isNewer(view, partitionID) {
		if err := s.checkLeader(); err != nil {
			return err
		}
		if view, err = s.currentView(ctx); err != nil {
			return err
		}
	}
	if p, ok := view.Partition(partitionID); ok && s.isBehindManifest(view, p) {
		return s.waitAdvanced(ctx, view, p)
	}
	return nil
}

// admissionView returns the view by which the leader admits batches. It waits for a barrier if a stale view could admit a
// batch to a mirrored or renamed partition, or reject a batch permanently although its topic has been promoted or
// restored.
// Writes to ordinary topics never wait, so they continue while this node cannot reach the metadata leader.
func (s *Shard) admissionView(ctx context.Context, batches []AppendBatch) (*fsm.View, error) {
	view := s.cfg.Metadata.View()
	if s.fsm.renamedAfter(view.Index(), batches) {
		return s.currentView(ctx)
	}
	for i := range batches {
		id := batches[i].PartitionID
		if t, mirrored := view.MirroredTopic(id); mirrored && !t.Promoting() || batches[i].Mirrored && isNewer(view, id) {
			return s.currentView(ctx)
		}
		if view.NumTrashedPartitions() > 0 && view.PartitionClosed(id) && !view.PartitionDeleted(id) {
			return s.currentView(ctx)
		}
	}
	return view, nil
}

// mirrorReason returns the reason why a partition does not accept batches yet, or reason.None.
func (s *Shard) mirrorReason(view *fsm.View, p *fsm.Partition) reason.Reason {
	switch t, mirrored := view.MirroredTopic(p.ID); {
	case mirrored && !t.Promoting():
		return reason.TopicMirrored
	case mirrored || s.isBehindManifest(view, p):
		return reason.TopicPromoting
	default:
		return reason.None
	}
}
