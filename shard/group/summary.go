package group

import (
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// Protocol is the group protocol that the members of a group use.
type Protocol string

// Group protocols. Kafka calls the protocol of KIP-848 "consumer".
const (
	ProtocolNone     Protocol = "none" // the group has no members
	ProtocolGRPC     Protocol = "grpc"
	ProtocolClassic  Protocol = "classic"
	ProtocolConsumer Protocol = "consumer"
)

// Protocol returns the protocol that a member uses.
func (s Spec) Protocol() Protocol {
	switch {
	case s.IsClassic():
		return ProtocolClassic
	case s.Kafka:
		return ProtocolConsumer
	default:
		return ProtocolGRPC
	}
}

// Summary describes the membership of a group without listing the members.
type Summary struct {
	Name        string
	Protocol    Protocol
	Members     int
	Rebalancing bool
}

// Summary summarizes the replicated state, which does not show whether a classic group is rebalancing.
func (s *NamedState) Summary() Summary {
	out := Summary{Name: s.Name, Protocol: ProtocolNone, Members: len(s.Members), Rebalancing: s.Reconciling}
	switch {
	case s.Classic != nil && len(s.Classic.Members) > 0:
		out.Protocol, out.Members = ProtocolClassic, len(s.Classic.Members)
	case slices.ContainsFunc(s.Members, func(m Member) bool { return !m.Spec.Kafka }):
		out.Protocol = ProtocolGRPC
	case len(s.Members) > 0:
		out.Protocol = ProtocolConsumer
	}
	return out
}

// summary is like NamedState.Summary, but does not need a copy of the state.
func (g *groupEntry) summary(name string) Summary {
	out := Summary{Name: name, Protocol: ProtocolGRPC, Members: len(g.membership.members), Rebalancing: g.membership.reconciling}
	switch {
	case g.isClassic():
		out.Protocol, out.Members = ProtocolClassic, len(g.classic.Members)
	case g.empty():
		out.Protocol = ProtocolNone
	case g.membership.onlyKafka():
		out.Protocol = ProtocolConsumer
	}
	return out
}

// Summaries summarizes all groups, in no particular order.
func (c *Coordinator) Summaries() (all []Summary, err error) {
	if err := c.log.Ready(); err != nil {
		return nil, err
	}
	rebalancing := c.classic.Rebalancing()
	c.log.Read(func(r *Registry) {
		all = make([]Summary, 0, len(r.groups))
		for name, g := range r.groups {
			s := g.summary(name)
			if _, ok := rebalancing[name]; ok {
				s.Protocol, s.Rebalancing = ProtocolClassic, true
			}
			all = append(all, s)
		}
	})
	return all, nil
}

// Positions is the position of one group in every partition that it consumes or has consumed.
type Positions struct {
	Group      string
	Members    int
	HadMembers bool
	// Partitions is keyed by partition id.
	Partitions map[uint64]Position
}

// Position is the committed offset of a group in one partition.
type Position struct {
	// Committed is -1 if the group has not committed an offset. CommittedMs is the time of the commit.
	Committed, CommittedMs int64
}

// Positions returns the positions of the named groups, or of all groups if no name is given. It includes the partitions
// that a group has not started to read, as the description of the group does.
func (c *Coordinator) Positions(names ...string) ([]Positions, error) {
	if err := c.log.Ready(); err != nil {
		return nil, err
	}
	named := len(names) > 0
	if !named {
		c.log.Read(func(r *Registry) { names = slices.Collect(maps.Keys(r.groups)) })
	}
	all, view := make([]Positions, 0, len(names)), c.view()
	for _, name := range names {
		var p Positions
		var topics []string
		var generation *classic.State // immutable, so it is decoded without the lock
		// The shard applies no entries during a Read, so each Read copies only one group.
		var moved error
		c.log.Read(func(r *Registry) {
			moved = r.Slots.Check(name)
			if g := r.groups[name]; g != nil {
				p, topics, generation = g.positions(name), g.membership.Topics(), g.classic
			}
		})
		if named && moved != nil {
			return nil, moved
		}
		if p.Partitions != nil {
			p.addUnstarted(view, slices.AppendSeq(topics, maps.Keys((&State{Classic: generation}).Subscribed())))
			all = append(all, p)
		}
	}
	return all, nil
}

func (g *groupEntry) positions(name string) Positions {
	p := Positions{Group: name, Members: g.summary(name).Members, HadMembers: g.hadMembers(), Partitions: make(map[uint64]Position, len(g.offsets))}
	for id, o := range g.offsets {
		if o.offset >= 0 { // a negative offset is not a position
			p.Partitions[id] = Position{o.offset, o.timeMs}
		}
	}
	return p
}

// addUnstarted adds the partitions without a committed offset in the topics that the group consumes.
func (p *Positions) addUnstarted(view *fsm.View, subscribed []string) {
	var ids []uint64
	if p.HadMembers {
		ids = UnstartedPartitions(view, slices.Collect(maps.Keys(p.Partitions)))
	}
	for _, name := range subscribed {
		if t, ok := view.Topic(name); ok {
			ids = append(ids, t.PartitionIDs...)
		}
	}
	for _, id := range ids {
		if _, ok := p.Partitions[id]; !ok {
			p.Partitions[id] = Position{Committed: -1}
		}
	}
}
