package client

import (
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/streamhouse/streamhouse/storage/record"
)

// Partitioner chooses the partition of a record. It returns a number from 0 to partitions-1, or [Unassigned] to let the
// producer choose. It must be safe for concurrent use.
type Partitioner func(r *Record, partitions int32) int32

// Unassigned is returned by a [Partitioner] to let the producer choose the partition. The producer fills one batch at a
// time and then switches to another partition, preferring partitions with few pending batches.
const Unassigned = int32(-1)

// ByKey is the default [Partitioner]. It hashes the key with murmur2, as Kafka's clients do, so that records with the
// same key go to the same partition. It returns [Unassigned] for a nil key.
//
// An empty key is hashed like any other. Adding partitions to a topic changes the partition of existing keys.
func ByKey(r *Record, partitions int32) int32 {
	if r.Key == nil {
		return Unassigned
	}
	return record.PartitionForKey(r.Key, partitions)
}

// Manual is a [Partitioner] that returns Record.Partition.
func Manual(r *Record, _ int32) int32 { return r.Partition }

func partitionNotFoundError(tp TopicPartition, partitions int) error {
	return &PartitionError{tp, fmt.Errorf("%w: the topic has partitions 0 to %d", ErrPartitionNotFound, partitions-1)}
}

// stickyPartitionLocked returns the partition for an unassigned record. It keeps returning the same partition until the
// record no longer fits in that partition's open batch.
func (p *Producer) stickyPartitionLocked(t *producerTopic, size int) int32 {
	n := int32(len(t.meta.shards))
	if t.sticky >= 0 && t.sticky < n {
		q := t.queues[t.sticky]
		if q.open != nil && q.open.bytes+size <= p.batchBytes(t.meta) {
			return t.sticky
		}
		p.sealLocked(q)
		q.wakeLocked()
	}
	t.sticky = t.chooseLocked(n)
	return t.sticky
}

// maxCandidates limits the number of partitions that chooseLocked compares.
const maxCandidates = 64

// chooseLocked picks the partition for the next batch of unassigned records. It avoids the previous partition unless
// the topic has only one. Starting at a random partition, it compares up to maxCandidates partitions and picks the one
// with the fewest pending batches. As in KIP-794, the goal is to keep a slow partition from filling the buffer while
// others are idle.
func (t *producerTopic) chooseLocked(n int32) int32 {
	start := rand.Int32N(n)
	best, fewest := start, math.MaxInt
	for i := range min(n, maxCandidates) {
		candidate := (start + i) % n
		if candidate == t.sticky && n > 1 {
			continue
		}
		if pending := t.queues[candidate].batches(); pending < fewest {
			best, fewest = candidate, pending
		}
		if fewest == 0 {
			break
		}
	}
	return best
}
