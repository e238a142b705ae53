package group

import (
	"cmp"
	"slices"
)

// The assignors that Kafka members can request with group.remote.assignor.
const (
	// UniformAssignor is the default; see assign.
	UniformAssignor = "uniform"
	// RangeAssignor keeps topics co-partitioned; see assignRanges.
	RangeAssignor = "range"
)

// preferredAssignor returns the assignor that most members request. The range assignor wins a tie, because an
// application that requests it may compute wrong results without co-partitioning.
func preferredAssignor(votes map[string]int) string {
	if n := votes[RangeAssignor]; n > 0 && n >= votes[UniformAssignor] {
		return RangeAssignor
	}
	return UniformAssignor
}

func (g *Group) assignor() string {
	votes := make(map[string]int)
	for _, m := range g.members {
		votes[m.spec.Assignor]++
	}
	return preferredAssignor(votes)
}

// Assignor returns the name of the assignor that the group uses.
func (s *State) Assignor() string {
	votes := make(map[string]int)
	for i := range s.Members {
		votes[s.Members[i].Spec.Assignor]++
	}
	return preferredAssignor(votes)
}

// assignRanges splits each topic into contiguous ranges, one for each of its subscribers. If the partitions do not
// divide evenly, the first ranges get one more. The partition ids of a topic must be in partition number order.
//
// Every topic uses the same order of members, so topics with the same partition count and subscribers are
// co-partitioned, as stream joins require. Static members come first, ordered by instance id, so that a restart does
// not move their ranges.
func assignRanges(topics map[string][]uint64, consumers []consumer) map[string][]uint64 {
	slices.SortFunc(consumers, func(x, y consumer) int {
		if (x.instanceID == "") != (y.instanceID == "") {
			return cmp.Compare(y.instanceID, x.instanceID)
		}
		return cmp.Or(cmp.Compare(x.instanceID, y.instanceID), cmp.Compare(x.id, y.id))
	})
	subscribers := make(map[string][]string, len(topics))
	for _, c := range consumers {
		for topic := range c.topics {
			subscribers[topic] = append(subscribers[topic], c.id)
		}
	}
	target := make(map[string][]uint64, len(consumers))
	for topic, members := range subscribers {
		rest := topics[topic]
		for i, id := range members {
			remaining := len(members) - i
			n := (len(rest) + remaining - 1) / remaining
			target[id], rest = append(target[id], rest[:n]...), rest[n:]
		}
	}
	for _, ids := range target {
		slices.Sort(ids)
	}
	return target
}
