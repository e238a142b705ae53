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
	// secret names the login that has listed the source's topics.
	secret string
}

// newTopicMap also accepts a mirror that has not been created yet.
func newTopicMap(view *fsm.View, m *fsm.Mirror, topics map[string]source.Topic) topicMap {
	mirrors := slices.DeleteFunc(slices.Clone(view.Mirrors()), func(o *fsm.Mirror) bool { return o.SourceClusterID != m.SourceClusterID })
	if _, ok := view.Mirror(m.Name); !ok {
		mirrors = append(mirrors, m)
	}
	return topicMap{view, mirrors, topics, m.Spec.GetSecret()}
}

// copyOf returns the copy of a topic, unless the source's offsets no longer refer to its records.
func (tm topicMap) copyOf(name string) (*fsm.Topic, bool) {
	t, ok := tm.view.Topic(name)
	original, exists := tm.source[name]
	if !ok || !exists || original.Replaces(t) || t.Mirror.GetFault() == fsm.FaultOrphaned || t.Mirror.GetFault() == fsm.FaultDiverged {
		return nil, false
	}
	return t, tm.owns(t)
}

// owns reports whether a mirror of the source has created a topic.
func (tm topicMap) owns(t *fsm.Topic) bool {
	return slices.ContainsFunc(tm.mirrors, func(m *fsm.Mirror) bool { return m.Name == t.Mirror.GetMirror() })
}

// lost reports whether a topic is not promoted, but no longer has the records of the source's topic.
func (tm topicMap) lost(name string) bool {
	t, exists := tm.view.Topic(name)
	_, isCopy := tm.copyOf(name)
	return exists && !isCopy && t.Mirrored() && tm.owns(t) && !tm.hidden(t)
}

// hidden reports whether the source may have omitted a topic only because it belongs to a mirror with another login. That
// mirror stops the topic if it is really gone.
func (tm topicMap) hidden(t *fsm.Topic) bool {
	_, listed := tm.source[t.Name]
	owner, ok := tm.view.Mirror(t.Mirror.GetMirror())
	return !listed && ok && owner.Spec.GetSecret() != tm.secret && t.Mirror.GetFault() == fsm.FaultNone
}

// awaited reports whether offsets wait for the output in a topic. They do until an operator promotes, deletes or excludes
// it. They do not wait for a name that is in use here, which may be the original of a mirror in the opposite direction.
func (tm topicMap) awaited(name string) bool {
	t, taken := tm.view.Topic(name)
	if taken && tm.owns(t) {
		return t.Mirrored()
	}
	m, selected := tm.selecting(name)
	return selected && (!taken || t.CreatedMs >= m.CreatedMs && tm.empty(t))
}

// empty reports whether no record of a topic has reached the bucket.
func (tm topicMap) empty(t *fsm.Topic) bool {
	return !slices.ContainsFunc(t.PartitionIDs, func(id uint64) bool { p, _ := tm.view.Partition(id); return p.NextBase() > 0 })
}

// selecting returns a mirror that would create a topic if its name were free.
func (tm topicMap) selecting(name string) (*fsm.Mirror, bool) {
	if original, exists := tm.source[name]; exists && !original.Internal && fsm.ValidateName(name) == nil {
		for _, m := range tm.mirrors {
			if !m.Finished && m.Topics.MatchTopic(name) && !slices.Contains(m.DeletedTopics, name) && !tm.view.ForeignLetters(m, name) {
				return m, true
			}
		}
	}
	return nil, false
}

// expected reports whether a mirror is going to create a topic.
func (tm topicMap) expected(name string) bool {
	if _, taken := tm.view.Topic(name); taken {
		return false
	}
	_, selected := tm.selecting(name)
	return selected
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
// A stored offset that the source no longer has is dropped only while its topic follows the source's deletions. A group thus
// keeps its position on a standby, if the source loses the topic, or if the source is cleaned up after the promotion. In a
// promoted topic, an offset falls only for a group that still runs at the source.
func (tm topicMap) translate(g *sourceGroup, stored []group.Offset) []group.Offset {
	byID := make(map[uint64]group.Offset, len(g.offsets))
	for _, o := range stored {
		topic, _, ok := tm.view.PartitionName(o.PartitionID)
		if ok && (!tm.followsDeletions(topic) || slices.Contains(g.placed, o.PartitionID) || g.awaitsCommit(tm.view, o.PartitionID, o.Offset)) {
			byID[o.PartitionID] = o
		}
	}
	for tp, o := range g.offsets {
		id, end, ok := tm.partition(tp)
		o.PartitionID, o.Offset = id, min(o.Offset, end)
		if ok && (o.Offset >= byID[id].Offset || g.running() || !tm.promoted(tp.Topic)) {
			byID[id] = o
		}
	}
	return sortedOffsets(byID)
}

func sortedOffsets(byID map[uint64]group.Offset) []group.Offset {
	return slices.SortedFunc(maps.Values(byID), func(a, b group.Offset) int { return cmp.Compare(a.PartitionID, b.PartitionID) })
}

// followsDeletions reports whether an offset that is deleted at the source is deleted here too.
func (tm topicMap) followsDeletions(name string) bool {
	t, ok := tm.copyOf(name)
	return ok && tm.view.Copying(t) && tm.view.FollowsSourceRetention(t) && tm.source[name].Err == nil
}

// promoted reports whether the copy of a topic has been promoted.
func (tm topicMap) promoted(name string) bool {
	t, ok := tm.copyOf(name)
	return ok && !t.Mirrored()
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

// readsMirrored reports whether a group has an offset in a topic that has been or will be copied.
func (tm topicMap) readsMirrored(g *sourceGroup) bool {
	for tp := range g.offsets {
		if _, ok := tm.copyOf(tp.Topic); ok || tm.expected(tp.Topic) {
			return true
		}
	}
	return false
}
