package shard

import (
	"context"
	"slices"
)

// ForgetProducers prepares trashed partitions for their restore, and returns the Raft term. It skips the other
// partitions, so that a late request cannot affect a topic that is already restored.
//
// A producer knows a partition by its topic's name. Since the deletion, it may have advanced its sequence in a
// successor of that name, or restarted it at 0. The state from before the deletion would then reject its next batch, or
// mistake it for a duplicate and acknowledge it without storing it.
func (s *Shard) ForgetProducers(ctx context.Context, partitionIDs []uint64) (term uint64, err error) {
	if err := s.checkLeader(); err != nil {
		return 0, err
	}
	view, err := s.currentView(ctx)
	if err != nil {
		return 0, err
	}
	term = s.replica.Raft().CurrentTerm()
	trashed := slices.DeleteFunc(slices.Clone(partitionIDs), func(id uint64) bool {
		p, ok := view.Partition(id)
		return !ok || !view.InTrash(p)
	})
	if slices.ContainsFunc(trashed, func(id uint64) bool { return !s.Holds(id) }) {
		return 0, ErrMoved // The producers would arrive with the partition, after the entry.
	}
	for ids := range slices.Chunk(trashed, maxDroppedPartitions) {
		if _, err := s.propose(ctx, encodePartitionIDs(kindForget, s.nowMs(), ids)); err != nil {
			return 0, err
		}
	}
	return term, nil
}

// applyForgetLocked keeps two kinds of producer. One with an open transaction cannot have restarted its sequence. A
// write with an idempotency key has only one batch, so its retry is a true duplicate.
func (f *replicaFSM) applyForgetLocked(body []byte) error {
	ids, err := decodeDrop(body)
	if err != nil {
		return err
	}
	slices.Sort(ids)
	for p := range f.state.producers.all() {
		if _, listed := slices.BinarySearch(ids, p.key.partitionID); listed && !p.isKeyed() && !f.state.inTransaction(p.key) {
			f.state.producers.forget(p)
		}
	}
	return nil
}
