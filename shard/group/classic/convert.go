package classic

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Handover is what the consumer protocol needs to take over a classic group.
type Handover struct {
	// Stored is the generation from which the partitions of the members were taken. The Handover is valid only while it
	// is the latest stored one. It is nil if there is none.
	Stored *State
	// Members omits the members that are still waiting for their first generation. They own nothing, and may not know
	// their ids.
	Members []HandoverMember
}

// HandoverMember is a member of a Handover. Its Epoch is the generation that it states in its requests, and it has only
// one protocol, which all members support.
type HandoverMember struct {
	Member

	// Assigned and Retained are the partitions that the member may own. Retained are those that a cooperative member kept
	// when it joined. It consumes them until it has processed its assignment, and the coordinator does not learn when that
	// happens.
	Assigned, Retained []TopicPartitions
}

// ErrOpaque is wrapped by the error for a group whose assignment only its own members can compute.
var ErrOpaque = errors.New("it cannot be converted to the consumer protocol")

// MayHaveMembers reports whether a group has members in memory or in its stored generation. Unlike HandOver, it neither
// loads the group nor waits for the lease, so it costs the groups of the consumer protocol little.
func (c *Coordinator) MayHaveMembers(name string) bool {
	if stored := c.store.LoadClassic(name); stored != nil && len(stored.Members) > 0 {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.groups[name] != nil && len(c.groups[name].members) > 0
}

// HandOver describes a group for its conversion, or returns nil if it has no members. It changes nothing.
//
// A member receives partitions only from a stored generation, so that generation covers all that the members own, also
// during a rebalance. The in-memory state says which of its members remain.
func (c *Coordinator) HandOver(name string) (h *Handover, err error) {
	// If the group changes between the two reads, the result must be invalid instead of incomplete. Stored is therefore
	// read first.
	stored := c.store.LoadClassic(name)
	err = c.withGroup(name, func(g *liveGroup) error {
		if len(g.members) == 0 && (stored == nil || len(stored.Members) == 0) {
			return nil
		}
		h = &Handover{Stored: stored}
		if len(g.members) > 0 && !g.HasConsumers() {
			return fmt.Errorf("%w, because they are not consumers, but have the protocol type %.64q", ErrOpaque, g.ProtocolType)
		}
		protocol := g.selectProtocol()
		for _, m := range g.members {
			if _, ok := ParseSubscription(m.Subscription(protocol)); !ok {
				return fmt.Errorf("%w, because the subscription of member %.128q is malformed", ErrOpaque, m.ID)
			}
			if m.admitted {
				out := HandoverMember{Member: m.Member}
				out.Epoch, out.Protocols = g.generationOf(m), []Protocol{{protocol, m.Subscription(protocol)}}
				if err := out.inherit(stored); err != nil {
					return err
				}
				h.Members = append(h.Members, out)
			}
		}
		return nil
	})
	return h, ignoreConverted(err)
}

// inherit takes the member's partitions from a stored generation, in which a static member may have had another id.
func (m *HandoverMember) inherit(stored *State) error {
	if stored == nil {
		return nil
	}
	i := slices.IndexFunc(stored.Members, func(o Member) bool { return o.ID == m.ID || m.InstanceID != "" && o.InstanceID == m.InstanceID })
	if i < 0 {
		return nil
	}
	was := &stored.Members[i]
	var assignment kmsg.ConsumerMemberAssignment
	switch err := assignment.ReadFrom(was.Assignment); {
	case err != nil && len(was.Assignment) > 0:
		return fmt.Errorf("%w, because the assignment of member %.128q is malformed", ErrOpaque, m.ID)
	case len(assignment.UserData) > 0:
		return fmt.Errorf("%w, because their assignor %.64q puts its own data into assignments, which would be lost", ErrOpaque, stored.Protocol)
	}
	subscription, _ := ParseSubscription(was.Subscription(stored.Protocol))
	m.Assigned, m.Retained = was.Assigned(), subscription.Owned
	return nil
}

// Adopt returns the state of a group that has left the consumer protocol. The members have their Epoch and Assignment
// from that protocol, and share at least one of their Protocols. A generation above their epoch makes them rebalance.
func Adopt(generation int32, members []Member) *State {
	g := newLiveGroup(&State{Generation: generation, ProtocolType: ConsumerType, Members: members}, time.Time{}, nil)
	g.Protocol = g.selectProtocol()
	return g.state()
}

// isAdopted reports whether s is the result of Adopt.
func (s *State) isAdopted() bool { return len(s.Members) > 0 && s.Members[0].Epoch != 0 }

// HasAdopted reports whether s is the result of Adopt, and has a member with the given id and epoch. s may be nil.
func (s *State) HasAdopted(memberID string, epoch int32) bool {
	return s != nil && s.isAdopted() && slices.ContainsFunc(s.Members, func(m Member) bool { return m.ID == memberID && m.Epoch == epoch })
}

// coverage is the extent of an assignment.
type coverage struct {
	topics     []string // the topics that members subscribe to
	partitions int      // the number of assigned partitions
}

// resumeAdopted prepares a group that was just loaded, if it is the result of Adopt. It starts a rebalance unless the
// members' epoch is the group's generation.
func (g *liveGroup) resumeAdopted(now time.Time) {
	if !g.isAdopted() {
		return
	}
	if first := g.members[0]; first.Epoch != g.Generation { // all members have the same epoch
		g.prepare(now, first, "the group returned to the classic protocol")
		return
	}
	c := new(coverage)
	for _, m := range g.members {
		c.topics = append(c.topics, g.Topics(&m.Member)...)
		for _, tp := range m.Assigned() {
			c.partitions += len(tp.Partitions)
		}
	}
	slices.Sort(c.topics)
	c.topics = slices.Clone(slices.Compact(c.topics))
	g.adopted = c
}

// checkCoverage starts a rebalance if an adopted assignment no longer covers the subscribed topics. It is normally the
// group leader that notices new partitions, but such a group has none.
func (g *liveGroup) checkCoverage(now time.Time, partitionCount func(topics []string) int) {
	if g.adopted != nil && partitionCount(g.adopted.topics) != g.adopted.partitions {
		g.prepare(now, g.members[0], "a subscribed topic was created, deleted or extended")
	}
}
