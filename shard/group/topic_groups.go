package group

import (
	"context"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// TopicGroups names the consumer groups that use a topic.
type TopicGroups struct {
	// WithOffsets have committed an offset in one of its partitions. WithMembers have a member that subscribes to its
	// name.
	WithOffsets, WithMembers []string
}

// FindTopicGroups returns the groups with offsets in the given partitions, and those with members on the given topic
// name.
func (c *Coordinator) FindTopicGroups(ctx context.Context, topic string, partitionIDs []uint64) (found TopicGroups, err error) {
	if err := slots.AwaitSettled(ctx, c.slotTable); err != nil {
		return found, err
	}
	if err := c.log.Ready(); err != nil {
		return found, err
	}
	var names []string
	c.log.Read(func(r *Registry) { names = slices.Collect(maps.Keys(r.groups)) })
	ids := slices.Sorted(slices.Values(partitionIDs))
	for _, name := range names {
		var hasOffset, subscribes bool
		var generation *classic.State // immutable, so it is decoded without the lock
		// The shard applies no entries during a Read, so each Read visits only one group.
		c.log.Read(func(r *Registry) {
			if g := r.groups[name]; g != nil {
				hasOffset, subscribes, generation = g.hasOffsetIn(ids), slices.Contains(g.membership.Topics(), topic), g.classic
			}
		})
		if hasOffset {
			found.WithOffsets = append(found.WithOffsets, name)
		}
		if subscribes || (&State{Classic: generation}).Subscribed()[topic] {
			found.WithMembers = append(found.WithMembers, name)
		}
	}
	return found, nil
}

func (g *groupEntry) hasOffsetIn(sortedIDs []uint64) bool {
	for id := range g.offsets {
		if _, ok := slices.BinarySearch(sortedIDs, id); ok {
			return true
		}
	}
	return false
}
