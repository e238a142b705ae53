package groups

import (
	"cmp"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
)

// topicMap relates the topics of a source to their copies.
type topicMap struct {
	view *fsm.View
	// mirrors holds all mirrors of the source. Only one of them copies a group, which may read the topics of any.
	mirrors []*fsm.Mirror
	source  map[string]source.Topic
}

// newTopicMap also accepts a mirror that has not been created yet.
func newTopicMap(view *fsm.View, m *fsm.Mirror, topics map[string]source.Topic) topicMap {
	mirrors := slices.DeleteFunc(slices.Clone(view.Mirrors()), func(o *fsm.Mirror) bool { return o.SourceClusterID != m.SourceClusterID })
	if _, ok := view.Mirror(m.Name); !ok {
		mirrors = append(mirrors, m)
	}
	return topicMap{view, mirrors, topics}
}

// copyOf returns the copy of a topic, unless the source's offsets no longer refer to its records.
func (tm topicMap) copyOf(name string) (*fsm.Topic, bool) {
	t, ok := tm.view.Topic(name)
	original, exists := tm.source[name]
	if !ok || !exists || original.Replaces(t) || t.Mirror.GetFault() == fsm.FaultOrphaned || t.Mirror.GetFault() == fsm.FaultDiverged {
		return nil, false
	}
	return t, slices.ContainsFunc(tm.mirrors, func(m *fsm.Mirror) bool { return m.Name == t.Mirror.GetMirror() })
}

// expected reports whether a mirror is going to create a topic.
func (tm topicMap) expected(name string) bool {
	original, exists := tm.source[name]
	if _, taken := tm.view.Topic(name); taken || !exists || original.Internal || fsm.ValidateName(name) != nil {
		return false
	}
	return slices.ContainsFunc(tm.mirrors, func(m *fsm.Mirror) bool {
		return !m.Finished && m.Topics.Match(name) && !slices.Contains(m.DeletedTopics, name)
	})
}

// copying reports whether a topic is being copied, or is about to be.
func (tm topicMap) copying(name string) bool {
	t, ok := tm.copyOf(name)
	return ok && tm.view.Copying(t) || tm.expected(name)
}

// growing is like copying, but includes paused topics.
func (tm topicMap) growing(name string) bool {
	t, ok := tm.copyOf(name)
	return ok && t.Mirrored() && t.Mirror.GetFault() == fsm.FaultNone || tm.expected(name)
}

// partition returns the id of a partition's copy, and the offset up to which it has the source's records.
func (tm topicMap) partition(tp source.TopicPartition) (id uint64, end int64, ok bool) {
	if _, ok := tm.copyOf(tp.Topic); !ok {
		return 0, 0, false
	}
	if id, ok = tm.view.PartitionID(tp.Topic, tp.Partition); !ok {
		return 0, 0, false
	}
	p, _ := tm.view.Partition(id)
	return id, tm.view.MirroredEnd(p), true
}

// translate returns the offsets that a group should have here, sorted by partition id. They are capped at the end of each
// copy, because a promotion gives the offsets after it to other records.
//
// A stored offset that the source no longer has is dropped only while its topic is being copied. A group thus keeps its
// position if the source loses the topic, or is cleaned up after the promotion.
func (tm topicMap) translate(g *sourceGroup, stored []group.Offset) []group.Offset {
	byID := make(map[uint64]group.Offset, len(g.offsets))
	for _, o := range stored {
		if topic, _, ok := tm.view.PartitionName(o.PartitionID); ok && (!tm.copying(topic) || tm.source[topic].Err != nil) {
			byID[o.PartitionID] = o
		}
	}
	for tp, o := range g.offsets {
		if id, end, ok := tm.partition(tp); ok {
			o.PartitionID, o.Offset = id, min(o.Offset, end)
			byID[id] = o
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b group.Offset) int { return cmp.Compare(a.PartitionID, b.PartitionID) })
}

// omitted returns the sorted topics in which a group has offsets that are not copied.
func (tm topicMap) omitted(g *sourceGroup) (topics []string) {
	for tp := range g.offsets {
		if _, ok := tm.copyOf(tp.Topic); !ok && !tm.expected(tp.Topic) {
			topics = append(topics, tp.Topic)
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}
