package shard

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Bounds are the ends of a partition, taken from one applied state. None of them ever decreases. They are equal in a
// partition without transactions.
type Bounds struct {
	HighWatermark int64
	// LastStable is the first offset of the oldest open part, or the high watermark if no part is open.
	LastStable int64
	// DataEnd is the offset after the newest record that is committed or not transactional.
	DataEnd int64
}

// VisibleEnd returns the end of the partition for a reader that gets neither markers nor aborted or undecided records.
func (b Bounds) VisibleEnd() int64 { return min(b.LastStable, b.DataEnd) }

// Bounds returns the ends of a partition on this replica.
func (s *Shard) Bounds(partitionID uint64) Bounds {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.state.partitions[partitionID].bounds()
}

// LeaderBounds is like LeaderHighWatermark, but returns all ends.
func (s *Shard) LeaderBounds(partitionID uint64) (Bounds, error) {
	if err := s.checkLeader(); err != nil {
		return Bounds{}, err
	}
	return s.heldBounds(partitionID)
}

// heldBounds returns the ends of a partition, or ErrMoved unless the shard holds it.
func (s *Shard) heldBounds(partitionID uint64) (Bounds, error) {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	p := s.fsm.state.partitions[partitionID]
	if !p.in(held) {
		return Bounds{}, ErrMoved
	}
	return p.bounds(), nil
}

// WaitBounds blocks until reached returns true for the ends of a partition on this replica, or until ctx is done.
// reached must not block.
func (s *Shard) WaitBounds(ctx context.Context, partitionID uint64, reached func(Bounds) bool) error {
	return s.wait(ctx, partitionID, func(p *partition) bool { return reached(p.bounds()) })
}

// Aborted describes what a replica knows about the aborted transactions in a range of offsets.
type Aborted struct {
	// Bounds are from the same applied state as the ranges. Records at or above LastStable may still be aborted.
	Bounds
	// Ranges overlap the requested offsets, and are sorted by their first offsets.
	Ranges []record.AbortedRange
	// CompleteFrom says that Ranges lacks no range whose marker is at or after this offset. The indexes of the segments
	// below this offset list the others, so the manifest reaches at least this far.
	CompleteFrom int64
	// Transactional is set if the partition has ever had a transactional batch.
	Transactional bool
}

// Aborted returns the aborted ranges that overlap the offsets in [from, to), as far as this replica has them.
func (s *Shard) Aborted(partitionID uint64, from, to int64) Aborted {
	s.fsm.mu.RLock()
	p := s.fsm.state.partitions[partitionID]
	found := Aborted{Bounds: p.bounds()}
	if p != nil && p.txns != nil {
		found.CompleteFrom, found.Transactional = p.txns.completeFrom, true
		for _, r := range p.txns.aborted[p.txns.abortedFrom(from):] {
			if r.First < to {
				found.Ranges = append(found.Ranges, r)
			}
		}
	}
	s.fsm.mu.RUnlock()
	slices.SortFunc(found.Ranges, func(a, b record.AbortedRange) int { return cmp.Compare(a.First, b.First) })
	return found
}

// OpenTransaction returns the transaction of which a producer id has an open part in a partition.
func (s *Shard) OpenTransaction(partitionID uint64, producerID int64) (txn.Ref, bool) {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	if open := s.fsm.state.partitions[partitionID].openPart(producerID); open != nil && s.fsm.state.holdsPartition(partitionID) {
		return open.Ref, true
	}
	return txn.Ref{}, false
}

// Part describes the batches of an undecided transaction in one partition, or its offsets in one consumer group.
type Part struct {
	txn.Ref
	// Group is empty for a part in a partition, which PartitionID and FirstOffset then describe.
	Group       string
	PartitionID uint64
	FirstOffset int64
	// SinceMs is the time at which the part was opened.
	SinceMs int64
}

// OpenParts returns the open parts of the given partitions, each partition's oldest first. If partitionIDs is nil, it
// returns those of all partitions and consumer groups. It reads this replica's applied state.
func (s *Shard) OpenParts(partitionIDs []uint64) (parts []Part) {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	st, all := s.fsm.state, partitionIDs == nil
	if all && st.openParts > 0 {
		partitionIDs = slices.Sorted(maps.Keys(st.partitions))
	}
	for _, id := range partitionIDs {
		if p := st.partitions[id]; p != nil && p.countedParts() > 0 {
			for _, o := range p.txns.open {
				parts = append(parts, Part{Ref: o.Ref, PartitionID: id, FirstOffset: o.first, SinceMs: o.sinceMs})
			}
		}
	}
	if all {
		parts = append(parts, st.groupParts()...)
	}
	return parts
}

// groupParts returns the open parts in consumer groups.
func (s *state) groupParts() (parts []Part) {
	seen := make(map[Part]bool)
	for _, p := range s.groups.Pending() {
		if part := (Part{Ref: p.Transaction, Group: p.Group, SinceMs: p.SinceMs}); !seen[part] {
			seen[part], parts = true, append(parts, part)
		}
	}
	return parts
}

// maxPartitionParts limits the open parts of one partition. They are searched linearly, and share one snapshot item.
const maxPartitionParts = 10_000

// These limits apply to the totals of a shard. At either one, the leader rejects batches that would open a part.
const (
	// MaxOpenParts limits the open parts in partitions.
	MaxOpenParts = 100_000
	// MaxWaitingRanges limits the aborted ranges whose markers are not uploaded.
	MaxWaitingRanges = 100_000
)

// TransactionLoad is a shard's usage of its limits on transactions.
type TransactionLoad struct{ IDs, OpenParts, WaitingRanges int }

// TransactionLoad returns the usage in this replica's applied state.
func (s *Shard) TransactionLoad() TransactionLoad {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	load := TransactionLoad{IDs: s.fsm.state.transactions.Weight(), OpenParts: s.fsm.state.openParts}
	for _, p := range s.fsm.state.partitions {
		if p.txns != nil {
			load.WaitingRanges += len(p.txns.aborted) - p.txns.abortedFrom(p.uploaded)
		}
	}
	return load
}

// mayOpenPart reports whether the shard has capacity for a transactional batch. A batch that joins an open part always
// fits.
func (s *Shard) mayOpenPart(b *AppendBatch) bool {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	p := s.fsm.state.partitions[b.PartitionID]
	weight := txn.Weight(b.Transaction.ID) // every part stores its id, so a long id reaches the limits earlier
	full := s.fsm.state.openParts*weight >= MaxOpenParts || s.waitingRanges.Load() >= MaxWaitingRanges ||
		p != nil && p.txns != nil && len(p.txns.open)*weight >= maxPartitionParts
	return !full || p.openPart(b.Transaction.Producer.ID) != nil
}
