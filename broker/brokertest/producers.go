package brokertest

import (
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Flush implements routing.Replica. It uploads nothing itself, but calls Shard.OnFlush.
func (r *Replica) Flush(ctx context.Context, partitionID uint64, end int64) error {
	if _, err := r.LeaderHighWatermark(partitionID); err != nil || r.OnFlush == nil {
		return err
	}
	return r.OnFlush(ctx, partitionID, end)
}

// Producers implements routing.Replica. It lists one producer for each stored batch that has a producer id.
func (r *Replica) Producers(partitionIDs []uint64) map[uint64][]shard.ProducerInfo {
	r.mu.Lock()
	defer r.mu.Unlock()
	found := make(map[uint64][]shard.ProducerInfo)
	for _, id := range partitionIDs {
		if r.Logs[id] == nil {
			continue
		}
		for _, b := range r.Logs[id].Batches {
			if b.ProducerID() >= 0 {
				found[id] = append(found[id], shard.ProducerInfo{
					ID: b.ProducerID(), Epoch: b.ProducerEpoch(), LastSequence: b.BaseSequence() + b.NumRecords() - 1, LastTimestampMs: b.MaxTimestamp(),
				})
			}
		}
	}
	return found
}

// HasBatch reports whether Appends holds a batch with the same producer, epoch and sequence numbers.
func (r *Replica) HasBatch(partitionID uint64, b record.Batch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, batches := range r.Appends {
		for _, a := range batches {
			if d := a.Data; a.PartitionID == partitionID && d.ProducerID() == b.ProducerID() && d.ProducerEpoch() == b.ProducerEpoch() &&
				d.BaseSequence() == b.BaseSequence() && d.NumRecords() == b.NumRecords() {
				return true
			}
		}
	}
	return false
}

// HasProducer reports whether the partition has a batch of the producer.
func (r *Replica) HasProducer(partitionID uint64, producerID int64) bool {
	return slices.ContainsFunc(r.Producers([]uint64{partitionID})[partitionID], func(p shard.ProducerInfo) bool { return p.ID == producerID })
}
