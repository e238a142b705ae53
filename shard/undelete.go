package shard

import (
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// ForgetProducers prepares trashed partitions for their restore, and returns the Raft term. It skips the other
// partitions, so that a late request cannot affect a topic that is already restored.
//
// A producer knows a partition by its topic's name. Since the deletion, it may have advanced its sequence in a
// successor of that name, or restarted it at 0. If the topic is renamed, it has an unrelated sequence for the new name.
// The state from before the deletion would then reject its next batch, or mistake it for a duplicate and acknowledge it
// without storing it.
func (s *Shard) ForgetProducers(ctx context.Context, partitionIDs []uint64, renamed bool) (term uint64, err error) {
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
	kind := kindRestore
	switch level := view.FeatureLevel(); {
	case level < fsm.FeatureLevelSafeDefaults && renamed && s.hasOpenParts(trashed):
		return 0, fsm.LevelTooLow("a restore under another name during an open transaction", fsm.FeatureLevelSafeDefaults, level)
	case level < fsm.FeatureLevelSafeDefaults:
		kind = kindForget
	case renamed:
		kind = kindRename
	}
	for ids := range slices.Chunk(trashed, maxDroppedPartitions) {
		entry := encodePartitionIDs(kind, s.nowMs(), ids)
		if kind == kindRename {
			entry = encodeRename(s.nowMs(), view.Index(), ids)
		}
		if _, err := s.propose(ctx, entry); err != nil {
			return 0, err
		}
	}
	return term, nil
}

func (s *Shard) hasOpenParts(partitionIDs []uint64) bool {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return slices.ContainsFunc(partitionIDs, func(id uint64) bool {
		p := s.fsm.state.partitions[id]
		return p != nil && p.txns != nil && len(p.txns.open) > 0
	})
}

// applyForgetLocked keeps the writes with idempotency keys, whose producer ids are derived from their records, so that
// a duplicate is a true one. The kinds of entry differ in what happens to a producer with an open transaction:
//
//   - kindRename forgets it too, because a retry addresses the former name.
//   - kindRestore keeps it until its marker, because the transaction must not commit a retry twice.
//   - kindForget keeps it. It is logged only below fsm.FeatureLevelSafeDefaults.
func (f *replicaFSM) applyForgetLocked(kind entryKind, body []byte) error {
	ids, err := decodeDrop(body)
	if err != nil {
		return err
	}
	slices.Sort(ids)
	for p := range f.state.producers.all() {
		if _, listed := slices.BinarySearch(ids, p.key.partitionID); !listed || p.isKeyed() {
			continue
		}
		switch open := f.state.partitions[p.key.partitionID].openPart(p.key.producerID); {
		case open == nil || kind == kindRename:
			f.state.producers.forget(p)
		case kind == kindRestore:
			open.restored = true
		}
	}
	return nil
}

// resultOutOfSequence returns the result of a batch that does not continue its producer's sequence.
//
// In a part that was open during a restore, a retry cannot be told from the new batch of a Kafka client that has
// restarted its sequence. The client must therefore abort, which not all clients can do after a sequence error. A
// native transaction has only one batch for each partition, so its duplicate is a true one.
func (p *partition) resultOutOfSequence(batch *AppendBatch, checked AppendResult) AppendResult {
	if open := p.openPart(batch.Data.ProducerID()); open != nil && open.restored && batch.Rules != NativeRules {
		return AppendResult{Reason: reason.InvalidTransactionState}
	}
	return checked
}
