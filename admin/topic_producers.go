package admin

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard"
)

// PartitionProducers holds the input and the result of DescribeProducers for one partition.
type PartitionProducers struct {
	Topic     string
	Partition int32
	// Set by DescribeProducers.
	Producers []shard.ProducerInfo
	// TransactionStarts maps the id of each producer with an open transaction to the offset of its first batch.
	TransactionStarts map[int64]int64
	Err               error
}

// DescribeProducers fills in the idempotent producers of each partition from this node's replicas. A partition without
// a local replica that holds it fails with NOT_LEADER.
func (a *Topics) DescribeProducers(ctx context.Context, partitions []PartitionProducers) {
	// A shard keeps its producers in one list, which is scanned once for all of its partitions.
	ids, indexes := make(map[uint32][]uint64), make(map[uint32][]int)
	for i := range partitions {
		p := &partitions[i]
		var ref locate.PartitionRef
		if ref, p.Err = a.locator.FindPartition(ctx, access.Read, p.Topic, p.Partition); p.Err == nil {
			number := ref.Partition.Shard
			ids[number], indexes[number] = append(ids[number], ref.Partition.ID), append(indexes[number], i)
		}
	}
	for number := range ids {
		local, ok := a.router.Local(number)
		if !ok {
			for _, i := range indexes[number] {
				partitions[i].Err = &shard.NotLeaderError{Shard: number}
			}
			continue
		}
		// A partition that arrives or leaves during the lookup would seem to have no producers.
		held := make([]bool, len(ids[number]))
		for k, id := range ids[number] {
			held[k] = local.Holds(id)
		}
		found := local.Producers(ids[number])
		starts := make(map[uint64]map[int64]int64)
		for _, part := range local.OpenParts(ids[number]) {
			if starts[part.PartitionID] == nil {
				starts[part.PartitionID] = make(map[int64]int64)
			}
			starts[part.PartitionID][part.Producer.ID] = part.FirstOffset
		}
		for k, i := range indexes[number] {
			if !held[k] || !local.Holds(ids[number][k]) {
				partitions[i].Err = &shard.NotLeaderError{Shard: number}
				continue
			}
			partitions[i].Producers, partitions[i].TransactionStarts = found[ids[number][k]], starts[ids[number][k]]
		}
	}
}
