package group

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// State is the complete membership state of a group, for display and storage.
type State struct {
	// Epoch is the group's epoch.
	Epoch int32
	// Reconciling is set until every member has reached its target for the epoch.
	Reconciling bool
	// Topics maps each subscribed topic to its partition ids.
	Topics map[string][]uint64
	// Members is sorted by member id.
	Members []Member
	// Classic is the latest generation of the classic protocol, or nil. If it has members, Members is empty.
	Classic *classic.State
}

// Member is one member's part of a State.
type Member struct {
	Spec Spec
	// Sequence is the sequence of the latest heartbeat that changed the state.
	Sequence int64
	// CommitSequence is the sequence of the latest stored commit, or 0 if none had one.
	CommitSequence int64
	// Epoch is the epoch that the member has reached. PreviousEpoch is its epoch before that.
	Epoch, PreviousEpoch int32
	// Away is set for a static member that has left temporarily.
	Away bool
	// Assigned lists the partitions that the member may consume, Revoking the partitions that it must still release,
	// and Target the partitions that it will eventually own. All are sorted by id.
	Assigned, Revoking, Target []uint64
	// AssignmentEpochs holds the epoch in which a Kafka member received each partition in Assigned, followed by each
	// partition in Revoking.
	AssignmentEpochs []int32
}

// State returns a copy of the group's state.
func (g *Group) State() State {
	s := State{Epoch: g.epoch, Reconciling: g.reconciling, Topics: maps.Clone(g.topics)}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		s.Members = append(s.Members, g.members[id].state())
	}
	return s
}

// Member returns a copy of one member's state.
func (g *Group) Member(id string) (Member, error) {
	m := g.members[id]
	if m == nil {
		return Member{}, ErrUnknownMember
	}
	return m.state(), nil
}

func (m *member) state() Member {
	return Member{
		Spec: m.spec, Sequence: m.sequence, CommitSequence: m.commitSequence, Epoch: m.epoch, PreviousEpoch: m.previousEpoch, Away: m.leftTemporarily,
		Assigned: slices.Clone(m.assigned), Revoking: slices.Clone(m.revoking), Target: slices.Clone(m.target),
		AssignmentEpochs: m.exportAssignmentEpochs(),
	}
}

// Restore builds a Group from its state. It returns an error if the state is inconsistent.
func Restore(s State) (*Group, error) {
	g := &Group{
		epoch: s.Epoch, reconciling: s.Reconciling, topics: s.Topics,
		members: make(map[string]*member, len(s.Members)), owners: make(map[uint64]string),
	}
	for _, m := range s.Members {
		id := m.Spec.MemberID
		if id == "" {
			return nil, errors.New("member id is empty")
		}
		if g.members[id] != nil {
			return nil, fmt.Errorf("member id %q appears twice", id)
		}
		if !slices.IsSorted(m.Assigned) || !slices.IsSorted(m.Revoking) || !slices.IsSorted(m.Target) {
			return nil, fmt.Errorf("partitions of member %q are not sorted", id)
		}
		g.members[id] = &member{
			spec: m.Spec, sequence: m.Sequence, commitSequence: m.CommitSequence, epoch: m.Epoch, previousEpoch: m.PreviousEpoch, leftTemporarily: m.Away,
			assigned: m.Assigned, revoking: m.Revoking, target: m.Target,
		}
		g.topicBytes += m.Spec.TopicBytes()
		if err := g.members[id].restoreAssignmentEpochs(m.AssignmentEpochs); err != nil {
			return nil, err
		}
		for _, p := range slices.Concat(m.Assigned, m.Revoking) {
			if other := g.owners[p]; other != "" {
				return nil, fmt.Errorf("partition id %d is owned by both %q and %q", p, other, id)
			}
			g.owners[p] = id
		}
	}
	return g, nil
}

// Size is what a group contributes toward the limits of its shard.
type Size struct {
	// Members is the number of members. TopicBytes is the sum of their Spec.TopicBytes.
	Members, TopicBytes int
}

// Add returns s + o.
func (s Size) Add(o Size) Size { return Size{s.Members + o.Members, s.TopicBytes + o.TopicBytes} }

// Sub returns s - o.
func (s Size) Sub(o Size) Size { return Size{s.Members - o.Members, s.TopicBytes - o.TopicBytes} }

// TopicBytes returns the total length of the topic names that a member subscribes to. For a Kafka member it also counts
// the ids, the rack, the pattern and the classic protocols, because Kafka allows them to be long.
func (s Spec) TopicBytes() int {
	n := 0
	if s.Kafka {
		n = len(s.MemberID) + len(s.InstanceID) + len(s.ClientID) + len(s.Rack) + len(s.Pattern) + classic.ProtocolBytes(s.Protocols)
	}
	for _, t := range s.Names {
		n += len(t)
	}
	for _, t := range s.Topics {
		n += len(t)
	}
	return n
}

// Size returns the group's size.
func (g *Group) Size() Size { return Size{len(g.members), g.topicBytes} }

// Growth returns how much the group's size would change if the heartbeat were accepted.
func (g *Group) Growth(h Heartbeat) Size {
	m := g.members[h.Spec.MemberID]
	if old := g.instance(h.Spec.InstanceID); m == nil && old != nil {
		m = old // a static member rejoins with a new member id
	}
	if m == nil {
		return Size{1, h.Spec.TopicBytes()}
	}
	return Size{0, h.Spec.TopicBytes() - m.spec.TopicBytes()}
}
