package shard

import (
	"cmp"

	"github.com/streamhouse/streamhouse/storage/record"
)

// ProducerInfo is the state of an idempotent producer in one partition.
type ProducerInfo struct {
	ID    int64
	Epoch int16
	// LastSequence is the sequence number of the newest stored record.
	LastSequence int32
	// LastTimestampMs is the max timestamp of the newest batch. For a batch with NativeRules it is the time of the
	// write.
	LastTimestampMs int64
}

// Producers returns the producers of the given partitions. It reads the state that this replica has applied,
// so it also works on followers.
func (s *Shard) Producers(partitionIDs []uint64) map[uint64][]ProducerInfo {
	found := make(map[uint64][]ProducerInfo, len(partitionIDs))
	for _, id := range partitionIDs {
		found[id] = nil
	}
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	for p := range s.fsm.state.producers.all() {
		list, wanted := found[p.key.partitionID]
		if !wanted {
			continue
		}
		last := p.batches[len(p.batches)-1]
		found[p.key.partitionID] = append(list, ProducerInfo{
			ID: p.key.producerID, Epoch: p.epoch, LastSequence: addSequence(last.baseSequence, last.records-1),
			LastTimestampMs: cmp.Or(last.maxTimestampMs, p.timeMs),
		})
	}
	return found
}

// HasBatch reports whether this replica has applied a batch with the same producer, epoch and sequence numbers, so that
// appending b would store nothing.
func (s *Shard) HasBatch(partitionID uint64, b record.Batch) bool {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.state.producers.check(producerKey{partitionID, b.ProducerID()}, b.ProducerEpoch(), b.BaseSequence(), b.NumRecords()).Duplicate
}

// HasProducer reports whether this replica has the state of a producer in a partition.
func (s *Shard) HasProducer(partitionID uint64, producerID int64) bool {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.state.producers.byKey[producerKey{partitionID, producerID}] != nil
}
