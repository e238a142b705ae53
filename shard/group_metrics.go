package shard

import (
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/shard/group"
)

// applyCommitLocked applies an offset commit and counts it.
func (f *replicaFSM) applyCommitLocked(term uint64, c *group.Commit) error {
	counted := f.countCommitLocked(term, c.Group, c.Offsets)
	if err := f.state.groups.Commit(f.state.timeMs, c, f.state.isDropped); err != nil {
		return err
	}
	counted()
	return nil
}

// countCommitLocked returns a function to call once the offsets are stored. On the leader that proposed them, it counts
// how far they advanced. This is the only measure of a Kafka consumer group's throughput, because a Fetch request does
// not name the group.
//
// The first commit for a partition is not counted, because the offset at which the consumer started is unknown. A
// commit that moves the offset backwards is not counted either.
func (f *replicaFSM) countCommitLocked(term uint64, name string, offsets []group.Offset) (counted func()) {
	if f.leaderTerm() != term || len(offsets) == 0 {
		return func() {}
	}
	ids := make([]uint64, len(offsets))
	for i, o := range offsets {
		ids[i] = o.PartitionID
	}
	slices.Sort(ids)
	before := f.state.groups.Offsets(name, slices.Compact(ids))
	return func() {
		for _, old := range before {
			for _, now := range f.state.groups.Offsets(name, []uint64{old.PartitionID}) {
				if old.Offset < 0 || now.Offset <= old.Offset {
					continue
				}
				if f.committedRecords[name] == nil {
					f.committedRecords[name] = make(map[uint64]uint64)
				}
				f.committedRecords[name][old.PartitionID] += uint64(f.offsetGaps(old.PartitionID).CountMissing(old.Offset, now.Offset))
			}
		}
	}
}

// offsetGaps returns the offset gaps of a partition according to this node's metadata.
func (s *Shard) offsetGaps(partitionID uint64) offsetset.Set {
	if p, ok := s.cfg.Metadata.View().Partition(partitionID); ok {
		return p.OffsetGaps
	}
	return nil
}

// pruneGroupCountersLocked removes the counters of deleted consumer groups and partitions.
func (f *replicaFSM) pruneGroupCountersLocked() {
	maps.DeleteFunc(f.rebalances, func(name string, _ uint64) bool { return !f.state.groups.Has(name) })
	for name, counts := range f.committedRecords {
		maps.DeleteFunc(counts, func(id, _ uint64) bool { return f.state.isDropped(id) })
		if len(counts) == 0 || !f.state.groups.Has(name) {
			delete(f.committedRecords, name)
		}
	}
}

// CommittedRecords returns, by consumer group and partition id, how far commits advanced the offset while this replica
// was the leader.
func (s *Shard) CommittedRecords() map[string]map[uint64]uint64 {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	all := make(map[string]map[uint64]uint64, len(s.fsm.committedRecords))
	for name, counts := range s.fsm.committedRecords {
		all[name] = maps.Clone(counts)
	}
	return all
}

// Rebalances returns, for every consumer group of the shard, the number of rebalances that completed while this replica
// was the leader.
func (s *Shard) Rebalances() map[string]uint64 {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	all := make(map[string]uint64)
	for _, name := range s.fsm.state.groups.Names() {
		all[name] = s.fsm.rebalances[name]
	}
	return all
}

// countRebalanceLocked counts a completed rebalance, but only if this replica proposed the entry as leader, so that no
// rebalance is counted on two nodes. It also removes the group's counters if the group no longer exists.
func (f *replicaFSM) countRebalanceLocked(term uint64, name string, result group.Result) {
	if result.Completed && f.leaderTerm() == term {
		f.rebalances[name]++
	}
	if !f.state.groups.Has(name) {
		delete(f.rebalances, name)
		delete(f.committedRecords, name)
	}
}
