package locate

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// This file has what reads and writes share to follow a partition to another shard.

// MoveTimeout limits how long a request of a Kafka client waits for moves to close. The wait delays the request's other
// partitions, but it saves the client a backoff and a metadata request.
const MoveTimeout = 250 * time.Millisecond

// IsMoved reports whether err means that a shard does not serve a partition, because of a move.
func IsMoved(err error) bool { return err != nil && reason.Of(err).Reason == reason.Moved }

// Relocate returns the partition as the latest view has it if it has moved since p was taken, and otherwise p.
func (l *Locator) Relocate(p *fsm.Partition) *fsm.Partition {
	if current, ok := l.meta.View().Partition(p.ID); ok && HasMoved(p, current) {
		return current
	}
	return p
}

// HasMoved reports whether a partition has moved between two views, even if it has returned to its shard.
func HasMoved(before, after *fsm.Partition) bool {
	return before.Shard != after.Shard || before.MovedMs != after.MovedMs
}

// AwaitMove waits until it is worth retrying a request that a shard has rejected as MOVED. It returns ctx's error if
// ctx is done.
func (l *Locator) AwaitMove(ctx context.Context, partitionID uint64, rejectedBy uint32) error {
	l.router.AwaitMove(ctx, routing.PartitionShard(partitionID), rejectedBy)
	return ctx.Err()
}

// IsArriving reports whether a partition is in an open move to a shard that this node leads. A Kafka client may learn
// that such a move has finished before this node does.
func (l *Locator) IsArriving(view *fsm.View, partitionID uint64) bool {
	mv, ok := view.MoveOfPartition(partitionID)
	return ok && l.Leads(mv.To)
}

// Holder returns this node's replica of a partition's shard, unless that replica does not hold the partition. A replica
// that the partition is leaving or has not reached yet has outdated ends.
func (l *Locator) Holder(p *fsm.Partition) (routing.Replica, bool) {
	local, ok := l.router.Local(p.Shard)
	return local, ok && local.Holds(p.ID)
}

// GroupIDsByShard groups the ids of the partitions that still exist by their shards.
func GroupIDsByShard(view *fsm.View, ids []uint64) map[uint32][]uint64 {
	byShard := make(map[uint32][]uint64)
	for p := range PartitionsOf(view, ids) {
		byShard[p.Shard] = append(byShard[p.Shard], p.ID)
	}
	return byShard
}
