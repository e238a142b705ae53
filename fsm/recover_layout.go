package fsm

import (
	"math"
	"slices"
)

// The lost cluster may have moved partitions after its last metadata backup. These gaps are far above what the moves of
// one backup interval can use.
const (
	recoveryMoveGap  = 1_000_000
	recoveryEpochGap = 1000 * epochsPerMove
)

// recoverLayout takes the shards and the slot table from the backup. The layout of the lost cluster may have been newer.
// That does not matter, because every shard starts with an empty log and can read all objects.
func (rb *rebuild) recoverLayout() {
	if rb.layout = rb.base.layout; len(rb.layout.shards) == 0 {
		rb.layout = newLayout(rb.in.Shards)
	}
	shards := rb.layout.edit()
	for number := range shards {
		if shards[number].state == ShardStarting {
			shards[number].state = ShardActive
		}
		if shards[number].state == ShardActive {
			rb.active = append(rb.active, uint32(number))
		}
	}
}

// freshShard returns the shard of a partition that is newer than the backup. uploader is the shard in the footer of one
// of its objects, which the backup may not know.
func (rb *rebuild) freshShard(partitionID uint64, uploader uint32) uint32 {
	if slices.Contains(rb.active, uploader) {
		return uploader
	}
	return rb.anyShard(partitionID)
}

func (rb *rebuild) anyShard(partitionID uint64) uint32 {
	return rb.active[partitionID%uint64(len(rb.active))]
}

// skipMissedMoves raises the move ids and the leader epochs above those of the moves that the backup has missed. The
// recovered view has no moves, so whatever was moving stays with its source.
func (rb *rebuild) skipMissedMoves(b *viewBuilder) {
	if rb.featureLevel < FeatureLevelMoves {
		return
	}
	b.v.moves.last = rb.base.moves.last + recoveryMoveGap
	raise := func(offset int32) int32 {
		return min(max(offset, 0), math.MaxInt32-recoveryEpochGap) + recoveryEpochGap
	}
	for _, p := range rb.partitions {
		p.epochOffset = raise(p.epochOffset)
	}
	// EpochBase alone may not cover the offsets of deleted topics, so a recreated topic must still inherit them.
	for p := range rb.base.placements.all() {
		homes := slices.Clone(p.shards)
		for i := range homes {
			homes[i].epochOffset = raise(homes[i].epochOffset)
		}
		b.placements.add(p.topic, homes, p.firstProducerID, p.deletedMs)
	}
	if floor := rb.base.placements.epochFloor; floor > 0 {
		b.placements.epochFloor = raise(floor)
	}
}
