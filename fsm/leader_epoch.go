package fsm

import (
	"math"

	"github.com/oklog/ulid/v2"
)

// LeaderEpoch returns Kafka's leader epoch of a partition whose shard is in the given Raft term. The term must be that
// of p.Shard. The epoch never decreases for a given topic name and partition number: a move raises the partition's
// offset, a recreated topic reuses its previous shards and offsets, and a recovery raises EpochBase. It saturates
// instead of overflowing.
func (v *View) LeaderEpoch(p *Partition, term uint64) int32 {
	epoch := int64(v.EpochBase()) + int64(p.epochOffset) + clampTerm(term)
	return int32(min(max(epoch, 1), math.MaxInt32)) //nolint:gosec // limited to int32
}

// epochsPerMove is the amount by which a move raises the leader epoch of a partition. One would not be enough, because
// a node that has not learned of the move may still report the former shard in a later term.
const epochsPerMove = 1000

// raiseEpochOffset returns the offset with which a partition's epoch in toTerm of its new shard is epochsPerMove above
// its epoch in fromTerm of its former shard.
func raiseEpochOffset(offset int32, fromTerm, toTerm uint64) int32 {
	raised := int64(offset) + clampTerm(fromTerm) - clampTerm(toTerm) + epochsPerMove
	return int32(min(max(raised, math.MinInt32), math.MaxInt32)) //nolint:gosec // limited to int32
}

func clampTerm(term uint64) int64 { return int64(min(term, math.MaxInt32)) } //nolint:gosec // limited to int32

// EpochBase returns the number that is added to a shard's Raft term to form the leader epoch of its partitions. It is
// needed because terms restart at 1 after a recovery, and Kafka clients ignore a leader whose epoch is lower than one
// they have seen. The base is the time of the recovery in seconds since the start of 2026, or 0 if the cluster was
// never recovered. It therefore exceeds the epochs from before the recovery, and depends on no state that the recovery
// may have lost.
func (v *View) EpochBase() int32 {
	id, err := ulid.Parse(v.recoveryID)
	if err != nil {
		return 0
	}
	return int32(min(max(id.Timestamp().Unix()-epochBaseOrigin, 0), maxEpochBase)) //nolint:gosec // limited to int32
}

// maxEpochBase leaves 16 million epochs for elections, even if the clock was decades ahead during a recovery.
const maxEpochBase = math.MaxInt32 - 1<<24

// epochBaseOrigin is 2026-01-01 in Unix seconds. No cluster was recovered before that date.
const epochBaseOrigin = 1767225600
