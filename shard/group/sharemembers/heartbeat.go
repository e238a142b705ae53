package sharemembers

import (
	"math"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// firstEpoch is the epoch of a group that has had no members.
	firstEpoch = 1
	// topicOverhead approximates the memory of one subscribed topic, apart from its name and its partitions.
	topicOverhead = 128
)

// Member describes a member of a share group.
type Member struct {
	ID, ClientID, ClientHost, Rack string
	Epoch                          int32
	// Topics is sorted and has no duplicates.
	Topics []string
	// Assigned is sorted by topic.
	Assigned []Assignment
}

type member struct {
	Member
	// previousEpoch stays valid, because the response with the current epoch may have been lost.
	previousEpoch int32
	deadline      time.Time
	bytes         int
}

// Heartbeat adds a member or extends its session, and returns its new state. In h, epoch 0 joins the group, and nil Topics
// and an empty Rack mean that they are unchanged. The member's assignment has changed only if its epoch has.
func (t *Table) Heartbeat(view *fsm.View, name string, h *Member) (Member, error) {
	config := groupconfig.ShareOf(view.GroupConfig(name))
	t.mu.Lock()
	defer t.mu.Unlock()
	m, err := t.admitLocked(name, h)
	if err != nil {
		return Member{}, err
	}
	g := t.groups[name]
	m.ClientID, m.ClientHost, m.deadline = h.ClientID, h.ClientHost, time.Now().Add(config.Session)
	if h.Rack != "" {
		m.Rack = h.Rack
	}
	if h.Topics != nil {
		g.subscribe(m, h.Topics)
	}
	assigned := g.assign(m, consumedTopics(view, name, m.Topics), config.AssignAll)
	if m.Epoch == 0 || !slices.EqualFunc(assigned, m.Assigned, Assignment.equal) {
		g.epoch = max(g.epoch, h.Epoch)%math.MaxInt32 + 1
		m.Epoch, m.previousEpoch, m.Assigned = g.epoch, h.Epoch, assigned
	}
	size := m.size()
	t.bytes, m.bytes = t.bytes+size-m.bytes, size
	// The error is fatal to a client, so it must not hit one that merely inherits the partitions of another.
	if t.bytes > maxShardBytes && (h.Topics != nil || t.bytes > 2*maxShardBytes) {
		t.removeLocked(g, m)
		return Member{}, reason.New(reason.CoordinatorFull, "the group's shard has reached the limit of %d bytes for the members of share groups", maxShardBytes)
	}
	return m.Member, nil
}

// admitLocked returns the member that sent a heartbeat. A new member has epoch 0.
func (t *Table) admitLocked(name string, h *Member) (*member, error) {
	if m := t.memberLocked(name, h.ID); m != nil {
		if h.Epoch != 0 && h.Epoch != m.Epoch && h.Epoch != m.previousEpoch {
			return nil, ErrFencedEpoch
		}
		return m, nil
	}
	switch {
	case h.Topics == nil:
		return nil, ErrUnknownMember
	case t.members >= maxShardMembers:
		return nil, reason.New(reason.CoordinatorFull, "the group's shard has reached the limit of %d members of share groups", maxShardMembers)
	}
	g := t.groupLocked(name)
	if len(g.members) >= maxGroupMembers {
		return nil, reason.New(reason.GroupFull, "the share group has reached the limit of %d members", maxGroupMembers)
	}
	g.members[h.ID] = &member{Member: Member{ID: h.ID}}
	t.members++
	return g.members[h.ID], nil
}

func (m *Member) size() int {
	n := len(m.ID) + len(m.ClientID) + len(m.ClientHost) + len(m.Rack)
	for _, topic := range m.Topics {
		n += len(topic) + topicOverhead
	}
	for _, a := range m.Assigned {
		n += 4 * len(a.Partitions)
	}
	return n
}

// subscribe replaces the topics of a member.
func (g *group) subscribe(m *member, topics []string) {
	for _, topic := range m.Topics {
		i, _ := slices.BinarySearch(g.subscribers[topic], m.ID)
		if g.subscribers[topic] = slices.Delete(g.subscribers[topic], i, i+1); len(g.subscribers[topic]) == 0 {
			delete(g.subscribers, topic)
		}
	}
	for _, topic := range topics {
		i, _ := slices.BinarySearch(g.subscribers[topic], m.ID)
		g.subscribers[topic] = slices.Insert(g.subscribers[topic], i, m.ID)
	}
	m.Topics = topics
}
