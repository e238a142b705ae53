package fsm

import (
	"iter"
	"slices"

	"github.com/streamhouse/streamhouse/internal/persistent"
)

// topicKey is the UUID of a topic, as a partition refers to it. It is a type of its own, so that a lookup that omits
// the trash, such as TopicByUUID, does not compile with it. The only way from a partition to its topic is TopicOf,
// which cannot fail.
type topicKey string

func (t *Topic) key() topicKey { return topicKey(t.UUID[:]) }

// Topic returns a live topic by its name.
func (v *View) Topic(name string) (*Topic, bool) { return v.topics.Get(name) }

// TopicByUUID returns a live topic by its UUID.
func (v *View) TopicByUUID(uuid [16]byte) (*Topic, bool) {
	if t, ok := v.StoredTopic(uuid); ok && !t.Trashed() {
		return t, true
	}
	return nil, false
}

// StoredTopic returns a topic that is live or in the trash.
func (v *View) StoredTopic(uuid [16]byte) (*Topic, bool) { return v.topicsByUUID.Get(string(uuid[:])) }

// TopicOf returns the topic of a partition, which may be in the trash. If the partition comes from another view, and
// this one does not have its topic, the result stands in for it: it has the UUID and nothing else, and counts as
// trashed.
func (v *View) TopicOf(p *Partition) *Topic {
	if t, ok := v.topicsByUUID.Get(string(p.topic)); ok {
		return t
	}
	gone := &Topic{Deletion: &Deletion{}}
	copy(gone.UUID[:], p.topic)
	return gone
}

// Topics iterates over the live topics in order of their names.
func (v *View) Topics() iter.Seq[*Topic] { return persistent.Values(v.topics.All()) }

// StoredTopics iterates over the live topics, and then over the trash. The names are not unique.
func (v *View) StoredTopics() iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		for _, topics := range []iter.Seq[*Topic]{v.Topics(), v.Trash()} {
			for t := range topics {
				if !yield(t) {
					return
				}
			}
		}
	}
}

// NumTopics returns the number of live topics.
func (v *View) NumTopics() int { return v.topics.Len() }

// NumPartitions returns the number of partitions in the live topics.
func (v *View) NumPartitions() int { return v.partitions.Len() - v.trash.partitions }

// Partition returns a partition by its id, even if its topic is in the trash. It returns false if the id is unknown or
// the topic was deleted permanently.
func (v *View) Partition(id uint64) (*Partition, bool) { return v.partitions.Get(id) }

// OpenPartition is like Partition, but omits the trash.
func (v *View) OpenPartition(id uint64) (*Partition, bool) {
	if p, ok := v.Partition(id); ok && !v.InTrash(p) {
		return p, true
	}
	return nil, false
}

// InTrash reports whether a partition of this view belongs to a trashed topic. It costs nothing while the trash is
// empty.
func (v *View) InTrash(p *Partition) bool { return v.trash.partitions > 0 && v.TopicOf(p).Trashed() }

// PartitionsOf iterates over the partitions of a topic that the view has, in order of their numbers.
func (v *View) PartitionsOf(t *Topic) iter.Seq[*Partition] {
	return func(yield func(*Partition) bool) {
		for _, id := range t.PartitionIDs {
			if p, ok := v.Partition(id); ok && !yield(p) {
				return
			}
		}
	}
}

// SegmentBytes returns the size of a topic's segments in the object store.
func (v *View) SegmentBytes(t *Topic) (bytes int64) {
	for p := range v.PartitionsOf(t) {
		bytes += p.segmentBytes
	}
	return bytes
}

// PartitionDeleted reports whether a partition id belonged to a topic that was deleted permanently. It returns false
// for an id that this view has not allocated yet.
func (v *View) PartitionDeleted(id uint64) bool {
	_, ok := v.Partition(id)
	return !ok && id < v.nextPartition
}

// PartitionClosed is like PartitionDeleted, but includes the trash. A closed partition serves no request.
func (v *View) PartitionClosed(id uint64) bool {
	_, ok := v.OpenPartition(id)
	return !ok && id < v.nextPartition
}

// PartitionName returns a partition's topic name and number. It returns false unless the topic is live.
func (v *View) PartitionName(id uint64) (topic string, number int32, ok bool) {
	p, ok := v.OpenPartition(id)
	if !ok {
		return "", 0, false
	}
	return v.TopicOf(p).Name, p.Number, true
}

// PartitionID is the inverse of PartitionName.
func (v *View) PartitionID(topic string, number int32) (id uint64, ok bool) {
	t, ok := v.Topic(topic)
	if !ok || number < 0 || int(number) >= len(t.PartitionIDs) {
		return 0, false
	}
	return t.PartitionIDs[number], true
}

// DeletedTopics returns the topic tombstones, sorted by UUID. The caller owns the slice.
func (v *View) DeletedTopics() []*DeletedTopic {
	return slices.AppendSeq(make([]*DeletedTopic, 0, v.deleted.Len()), persistent.Values(v.deleted.All()))
}
