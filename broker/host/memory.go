package host

import (
	"math"

	"github.com/streamhouse/streamhouse/shard"
)

// minLogCacheBytes is the minimum size of a replica's cache of log entries, which serves followers and uploads. The
// cache shares its memory with the tail, which holds the newest records for consumers. A cache as large as the tail
// therefore needs almost no additional memory.
const minLogCacheBytes = 16 << 20

// evenFraction is the fraction of the memory that is divided evenly among the replicas, so that the newest records of a
// shard with few writes stay in memory.
const evenFraction = 0.25

// followerWeight is how much the writes of a follower count, compared with those of a leader. A leader reads every record
// again for its upload, and serves most consumers. A follower's records are rarely read, except for the newest ones.
const followerWeight = 1.0 / 16

// memoryUse tracks how much data one replica has stored recently.
type memoryUse struct {
	stored int64   // bytes since the replica was opened
	added  int64   // bytes since the last call to shareMemory
	recent float64 // exponentially decayed sum of added
	leader bool
}

// weight returns the replica's claim to the memory that is not divided evenly.
func (u *memoryUse) weight() float64 {
	if u.leader {
		return u.recent
	}
	return u.recent * followerWeight
}

// initialUse returns the memoryUse of a replica that was just opened, which corresponds to an even share of the memory.
func (h *Host) initialUse() memoryUse {
	return memoryUse{recent: float64(h.cfg.TailBytes) / float64(h.replicaCount(h.cfg.Metadata.View()))}
}

// shareMemory divides TailBytes among the replicas in proportion to their recent writes, with a preference for leaders.
// Only Run calls it.
func (h *Host) shareMemory() {
	var (
		shards []*shard.Shard
		uses   []*memoryUse
	)
	h.mu.RLock()
	for _, r := range h.running {
		shards, uses = append(shards, r.shard), append(uses, &r.memory)
	}
	h.mu.RUnlock()
	for i, u := range uses {
		stored := shards[i].AppliedBytes()
		u.stored, u.added, u.leader = stored, stored-u.stored, shards[i].LedTerm() != 0
	}
	for i, bytes := range divideMemory(h.cfg.TailBytes, uses) {
		shards[i].SetMemory(bytes, max(bytes, minLogCacheBytes))
	}
}

// divideMemory returns each replica's share of total. The weight of past writes decays as the node stores more bytes,
// not as time passes. A few records after an idle hour therefore do not take memory from other shards.
func divideMemory(total int64, uses []*memoryUse) []int64 {
	var added, weights float64
	for _, u := range uses {
		added += float64(u.added)
	}
	decay := math.Exp(-added / float64(max(total, 1)))
	for _, u := range uses {
		u.recent = max(u.recent*decay+float64(u.added), 1)
		weights += u.weight()
	}
	even := float64(total) / float64(len(uses))
	minShare := min(max(even*evenFraction, minLogCacheBytes), even) // the log cache uses this much in any case
	shares := make([]int64, len(uses))
	for i, u := range uses {
		shares[i] = int64(minShare + (even-minShare)*float64(len(uses))*u.weight()/weights)
	}
	return shares
}
