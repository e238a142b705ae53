package group

import (
	"maps"
	"slices"
	"strings"
)

// consumer is the assignor's view of a member.
type consumer struct {
	id         string
	instanceID string
	topics     map[string]bool
	partitions []uint64 // sorted
}

// assign is the uniform, sticky assignor of KIP-848. It assigns every partition to one member that subscribes to its
// topic. Members get equal shares as far as their subscriptions allow, and keep their partitions unless balancing
// requires a move. The result is deterministic, and each member's partitions are sorted by id.
func assign(topics map[string][]uint64, consumers []consumer) map[string][]uint64 {
	a := &assignor{topicOf: make(map[uint64]string), consumers: make([]*consumer, len(consumers))}
	for topic, ids := range topics {
		for _, id := range ids {
			a.topicOf[id] = topic
		}
	}
	for i := range consumers {
		a.consumers[i] = &consumers[i]
	}
	slices.SortFunc(a.consumers, func(x, y *consumer) int { return strings.Compare(x.id, y.id) })
	a.keepOwned()
	a.assignFree()
	a.balance()
	target := make(map[string][]uint64, len(consumers))
	for _, c := range a.consumers {
		slices.Sort(c.partitions)
		target[c.id] = c.partitions
	}
	return target
}

type assignor struct {
	topicOf   map[uint64]string
	consumers []*consumer
	free      []uint64
}

func (a *assignor) subscribes(c *consumer, id uint64) bool { return c.topics[a.topicOf[id]] }

// keepOwned lets each member keep the partitions that still exist and whose topics the member still subscribes to. All
// other partitions are marked as free. No partition is kept by two members.
func (a *assignor) keepOwned() {
	taken := make(map[uint64]bool, len(a.topicOf))
	for _, c := range a.consumers {
		kept := make([]uint64, 0, len(c.partitions))
		for _, id := range c.partitions {
			if _, exists := a.topicOf[id]; exists && a.subscribes(c, id) && !taken[id] {
				taken[id] = true
				kept = append(kept, id)
			}
		}
		c.partitions = kept
	}
	for _, id := range slices.Sorted(maps.Keys(a.topicOf)) {
		if !taken[id] {
			a.free = append(a.free, id)
		}
	}
}

// assignFree assigns each free partition to its least loaded subscriber.
func (a *assignor) assignFree() {
	for _, id := range a.free {
		if c := a.leastLoaded(id); c != nil {
			c.partitions = append(c.partitions, id)
		}
	}
}

// leastLoaded returns the member with the fewest partitions among the subscribers of a partition's topic.
func (a *assignor) leastLoaded(id uint64) *consumer {
	var best *consumer
	for _, c := range a.consumers {
		if a.subscribes(c, id) && (best == nil || len(c.partitions) < len(best.partitions)) {
			best = c
		}
	}
	return best
}

// balance repeatedly moves one partition to a member that has at least two partitions fewer than the current owner. It
// takes partitions from the most loaded members first. It terminates because each move reduces the sum of the squared
// loads.
func (a *assignor) balance() {
	byLoad := slices.Clone(a.consumers)
	for {
		slices.SortStableFunc(byLoad, func(x, y *consumer) int { return len(y.partitions) - len(x.partitions) })
		if !slices.ContainsFunc(byLoad, a.moveOne) {
			return
		}
	}
}

// moveOne moves a member's last movable partition to a less loaded member, and reports whether it found such a
// partition.
func (a *assignor) moveOne(from *consumer) bool {
	tried := make(map[string]bool) // keyed by topic, because all partitions of a topic have the same subscribers
	for i, id := range slices.Backward(from.partitions) {
		if tried[a.topicOf[id]] {
			continue
		}
		tried[a.topicOf[id]] = true
		if to := a.leastLoaded(id); to != nil && len(to.partitions)+1 < len(from.partitions) {
			from.partitions = slices.Delete(from.partitions, i, i+1)
			to.partitions = append(to.partitions, id)
			return true
		}
	}
	return false
}
