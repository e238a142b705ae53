package broker

import (
	"cmp"
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// TopicPartitions lists partitions of one topic.
type TopicPartitions struct {
	Topic      string
	Partitions []int32
	// IDs holds the ids of Partitions, in the same order. A member may leave IDs empty.
	IDs []uint64
}

// partitionIDs returns the sorted ids of the listed partitions that exist. A partition that this node does not know yet
// must not be omitted, because it would count as revoked. If any partition is unknown, partitionIDs therefore waits for
// one barrier.
func (b *Broker) partitionIDs(ctx context.Context, list []TopicPartitions) ([]uint64, error) {
	ids, allKnown, err := b.knownIDs(list)
	if err == nil && !allKnown {
		if err = b.meta.Barrier(ctx); err == nil {
			ids, _, err = b.knownIDs(list)
		}
	}
	if err != nil {
		return nil, err
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// knownIDs returns the ids of the listed partitions, taken from the list itself or from this node's metadata. allKnown
// is false if the id of any partition is unknown.
func (b *Broker) knownIDs(list []TopicPartitions) (ids []uint64, allKnown bool, err error) {
	allKnown = true
	for _, tp := range list {
		if err := fsm.ValidateName(tp.Topic); err != nil {
			return nil, false, reason.Invalid("owned.topic", "%s", err)
		}
		if len(tp.IDs) > 0 {
			if len(tp.IDs) != len(tp.Partitions) {
				return nil, false, reason.Invalid("owned.partition_ids", "got %d ids for %d partitions; the counts must match", len(tp.IDs), len(tp.Partitions))
			}
			ids = append(ids, tp.IDs...)
			continue
		}
		t, known := b.meta.View().Topic(tp.Topic)
		for _, number := range tp.Partitions {
			if number < 0 {
				return nil, false, reason.Invalid("owned.partitions", "got %d; must not be negative", number)
			}
			if !known || int(number) >= len(t.PartitionIDs) {
				allKnown = false
				continue
			}
			ids = append(ids, t.PartitionIDs[number])
		}
	}
	return ids, allKnown, nil
}

// resolveAssignment is the inverse of partitionIDs. It also waits for a barrier if a partition is unknown, because the
// member would revoke a partition that is missing from its assignment.
func (b *Broker) resolveAssignment(ctx context.Context, ids []uint64) ([]TopicPartitions, error) {
	view := b.meta.View()
	if slices.ContainsFunc(ids, func(id uint64) bool { _, known := view.OpenPartition(id); return !known }) {
		if err := b.meta.Barrier(ctx); err != nil {
			return nil, err
		}
	}
	return b.TopicPartitions(ids), nil
}

// TopicPartitions converts partition ids to topic names and partition numbers, sorted by topic. It omits deleted
// partitions.
func (b *Broker) TopicPartitions(ids []uint64) []TopicPartitions {
	view := b.meta.View()
	var out []TopicPartitions
	index := make(map[string]int)
	for _, id := range ids {
		topic, number, ok := view.PartitionName(id)
		if !ok {
			continue
		}
		i, ok := index[topic]
		if !ok {
			i, index[topic] = len(out), len(out)
			out = append(out, TopicPartitions{Topic: topic})
		}
		out[i].Partitions, out[i].IDs = append(out[i].Partitions, number), append(out[i].IDs, id)
	}
	slices.SortFunc(out, func(x, y TopicPartitions) int { return cmp.Compare(x.Topic, y.Topic) })
	return out
}
