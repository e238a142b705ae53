package sharemembers

import (
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
)

// Assignment lists the partitions of one topic from which a member fetches, in ascending order.
type Assignment struct {
	Topic      string
	TopicUUID  [16]byte
	Partitions []int32
}

func (a Assignment) equal(b Assignment) bool {
	return a.TopicUUID == b.TopicUUID && slices.Equal(a.Partitions, b.Partitions)
}

// consumedTopics returns those of the named topics in which a group has start offsets. Only they may be assigned, so that
// a record that is written after the assignment is never skipped.
func consumedTopics(view *fsm.View, group string, names []string) (topics []*fsm.Topic) {
	g, exists := view.ShareGroup(group)
	for _, name := range names {
		if t, ok := view.Topic(name); ok && exists && g.HasTopic(t.UUID) {
			topics = append(topics, t)
		}
	}
	return topics
}

func (g *group) assign(m *member, topics []*fsm.Topic, all bool) []Assignment {
	assigned := make([]Assignment, len(topics))
	for i, t := range topics {
		ids := g.subscribers[t.Name]
		if all {
			ids = []string{m.ID}
		}
		assigned[i] = Assignment{Topic: t.Name, TopicUUID: t.UUID, Partitions: g.deal(m, t, ids)}
	}
	return assigned
}

// deal pairs the members ids with the partitions of a topic in turn until each has a partner, and returns those of m.
//
// Members learn of a change at different times. A member therefore keeps a partition until its new partner has been told,
// so that a join leaves no partition without a consumer.
func (g *group) deal(m *member, t *fsm.Topic, ids []string) (partitions []int32) {
	// Topics start with different members, so that their remainders are spread out.
	first := int(t.PartitionIDs[0] % uint64(len(ids))) //nolint:gosec // less than the number of members
	index, _ := slices.BinarySearch(ids, m.ID)
	for turn := (index - first + len(ids)) % len(ids); turn < max(len(ids), t.NumPartitions()); turn += len(ids) {
		partitions = append(partitions, int32(turn%t.NumPartitions()))
	}
	for _, p := range m.partitions(t) {
		partner := g.members[ids[(first+int(p))%len(ids)]]
		if _, told := slices.BinarySearch(partner.partitions(t), p); !told {
			partitions = append(partitions, p)
		}
	}
	slices.Sort(partitions)
	return slices.Compact(partitions)
}

func (m *Member) partitions(t *fsm.Topic) []int32 {
	i, ok := slices.BinarySearchFunc(m.Assigned, t.Name, func(a Assignment, name string) int { return strings.Compare(a.Topic, name) })
	if !ok || m.Assigned[i].TopicUUID != t.UUID {
		return nil
	}
	return m.Assigned[i].Partitions
}
