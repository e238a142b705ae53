package group

import (
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// A group changes its protocol while it runs, as described in KIP-848. This file has the changes to the replicated
// state, and convert_coordinator.go prepares them.
//
// When the first member of the consumer protocol joins a classic group, one log entry moves the classic members into
// the Group and adds the new member. From then on the coordinator assigns the partitions. The classic members keep
// their protocol, which classic_members.go translates. When only classic members remain and have the same epoch, the
// entry that caused this also hands them back to package classic.
//
// The invariant is that a partition has at most one owner. Both conversions keep it by recording every partition that a
// member may still consume: those in its last assignment, and those that it reported as owned when it last joined.
// Apache Kafka records only the former, so it can give a partition away while a cooperative member is still revoking
// it.

// maxClassicBytes limits the total size of the protocols of a Group's classic members. It is several times the limit of
// a classic group, which stores only one protocol for each member.
const maxClassicBytes = 4 << 20

// Conversion moves the members of a classic group into its Group.
type Conversion struct {
	// Generation and MemberIDs identify the stored generation from which Members was derived. A later generation may have
	// moved partitions, and then the conversion is rejected. A static member can change its id within a generation.
	Generation int32
	MemberIDs  []string
	// Members have the sequence 0 until they rejoin.
	Members []Member
}

// newConversion returns a conversion without members that replaces a stored generation, which may be nil.
func newConversion(stored *classic.State) *Conversion {
	v := new(Conversion)
	if stored != nil {
		v.Generation = stored.Generation
		for i := range stored.Members {
			v.MemberIDs = append(v.MemberIDs, stored.Members[i].ID)
		}
	}
	return v
}

// convertToConsumer converts a classic group and applies the heartbeat of the joining member. It does both or neither.
func (r *Registry) convertToConsumer(timeMs int64, name string, v *Conversion, h Heartbeat) (Result, error) {
	g := r.groups[name]
	if g == nil && len(r.groups) >= maxGroups {
		return Result{}, ErrTooManyGroups
	} else if g == nil {
		g = new(groupEntry) // the classic members have not completed a generation
	}
	stored := newConversion(g.classic)
	if !g.membership.Empty() || stored.Generation != v.Generation || !slices.Equal(stored.MemberIDs, v.MemberIDs) {
		return Result{}, errStaleConversion
	}
	epoch := max(g.membership.epoch, v.Generation)
	for i := range v.Members {
		epoch = max(epoch, v.Members[i].Epoch)
	}
	converted, err := Restore(State{Epoch: epoch, Members: v.Members})
	if err != nil {
		return Result{}, err
	}
	// If the classic assignment is complete, a static member can change its protocol without a rebalance.
	if converted.topics = converted.subscribedTopics(h.Topics); epoch != v.Generation || !converted.isSettled() {
		converted.topics = nil // makes the heartbeat start a new epoch
	}
	cause := converted.causeOf(h)
	result, err := converted.Heartbeat(h)
	if err != nil {
		return Result{}, err
	}
	if err := r.checkSize(converted.Size()); err != nil {
		return Result{}, err
	}
	g = r.getOrCreate(name, timeMs)
	g.membership = *converted
	g.noteHeartbeat(timeMs)
	r.updateSize(Size{}, g)
	r.noteConversion(g)
	result.rebalance, result.convertedTo = converted.rebalanceSince(epoch, h.Spec, cause), ProtocolConsumer
	return result, nil
}

// isSettled reports whether the members of a converted group are all in its epoch, and their targets are a complete
// assignment of its topics.
func (g *Group) isSettled() bool {
	unassigned := 0
	for topic, ids := range g.topics {
		unassigned += len(ids)
		for _, id := range ids {
			m := g.members[g.owners[id]]
			if m == nil {
				return false
			}
			if _, subscribes := slices.BinarySearch(m.spec.Topics, topic); !subscribes {
				return false
			}
		}
	}
	for _, m := range g.members {
		if unassigned -= len(m.target); m.epoch != g.epoch || len(m.assigned) != len(m.target) {
			return false
		}
	}
	return unassigned == 0
}

// convertToClassic hands a group over to package classic if all of its members use that protocol and have the same
// epoch. It then returns ProtocolClassic. If rebalance is not set, the members keep a complete assignment. The caller
// updates the registry's size.
//
// Members with different epochs first catch up here. A cooperative group leader before Kafka 3.5 ignores the partitions
// of members with an older generation, and would assign them a second time.
func (r *Registry) convertToClassic(timeMs int64, g *groupEntry, rebalance bool) Protocol {
	if !g.membership.onlyClassic() {
		return ""
	}
	sorted := g.membership.State().Members
	if slices.ContainsFunc(sorted, func(m Member) bool { return m.Epoch != sorted[0].Epoch }) {
		return ""
	}
	generation := g.membership.epoch
	if rebalance && sorted[0].Epoch == generation {
		generation++
	}
	var members []classic.Member
	for i := range sorted {
		// The partitions that the member is revoking are those of its subscription that are not in its assignment.
		m := g.membership.members[sorted[i].Spec.MemberID]
		members = append(members, classic.Member{
			ID: m.spec.MemberID, InstanceID: m.spec.InstanceID, ClientID: m.spec.ClientID, ClientHost: "/" + m.spec.ClientHost,
			SessionTimeoutMs: m.spec.SessionTimeoutMs, RebalanceTimeoutMs: m.spec.RebalanceTimeoutMs,
			Protocols: m.spec.Protocols, Assignment: g.membership.classicAssignment(m), Epoch: m.epoch,
		})
	}
	g.classic, g.membership = classic.Adopt(generation, members), Group{epoch: generation}
	g.changedMs = timeMs
	g.setKafkaExpiry(true, timeMs)
	r.noteConversion(g)
	return ProtocolClassic
}

func (r *Registry) noteConversion(g *groupEntry) {
	r.conversions++
	g.conversions++
}

// onlyClassic reports whether the group has members, and all of them use the classic protocol.
func (g *Group) onlyClassic() bool {
	for _, m := range g.members {
		if !m.spec.IsClassic() {
			return false
		}
	}
	return !g.Empty()
}

// classicMember returns a member if it uses the classic protocol, and otherwise nil.
func (g *Group) classicMember(id string) *member {
	if m := g.members[id]; m != nil && m.spec.IsClassic() {
		return m
	}
	return nil
}

// admitClassic checks that the group could still return to the classic protocol with a joining member: the classic
// members must share a protocol, and fit into one item of a snapshot.
func (g *Group) admitClassic(joining Spec) error {
	if !joining.IsClassic() {
		return nil
	}
	shared, size := slices.Clone(joining.Protocols), classic.ProtocolBytes(joining.Protocols)
	for id, m := range g.members {
		if !m.spec.IsClassic() || id == joining.MemberID || joining.InstanceID != "" && m.spec.InstanceID == joining.InstanceID {
			continue
		}
		size += classic.ProtocolBytes(m.spec.Protocols)
		supported := make(map[string]bool, len(m.spec.Protocols))
		for _, p := range m.spec.Protocols {
			supported[p.Name] = true
		}
		shared = slices.DeleteFunc(shared, func(p classic.Protocol) bool { return !supported[p.Name] })
	}
	switch {
	case len(shared) == 0:
		return classic.ErrInconsistentProtocol
	case size > maxClassicBytes:
		return errClassicTooLarge
	default:
		return nil
	}
}

// mustRejoin reports whether m is a classic member that can get closer to its target by sending JoinGroup. An eager
// member stops consuming when it rejoins, so it waits until all of its new partitions are free.
func (g *Group) mustRejoin(m *member) bool {
	if !m.spec.IsClassic() {
		return false
	}
	missing := without(m.target, m.assigned)
	return m.epoch != g.epoch || len(m.revoking) > 0 ||
		len(missing) > 0 && !slices.ContainsFunc(missing, func(id uint64) bool { return g.owners[id] != "" })
}

// classicAssignment encodes the partitions of a classic member. It omits those of deleted topics.
func (g *Group) classicAssignment(m *member) []byte {
	var assigned []classic.TopicPartitions
	for _, topic := range slices.Sorted(maps.Keys(g.topics)) {
		tp := classic.TopicPartitions{Topic: topic}
		for number, id := range g.topics[topic] {
			if _, ok := slices.BinarySearch(m.assigned, id); ok {
				tp.Partitions = append(tp.Partitions, int32(number))
			}
		}
		if len(tp.Partitions) > 0 {
			assigned = append(assigned, tp)
		}
	}
	return classic.EncodeAssignment(assigned, m.spec.Protocols[0].Metadata)
}
