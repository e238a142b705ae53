package classic

import (
	"bytes"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// Protocol is an assignment strategy that a member supports. Metadata is the member's subscription, in a format that
// the clients define.
type Protocol struct {
	Name     string
	Metadata []byte
}

// Equal reports whether two protocols have the same name and metadata.
func (p Protocol) Equal(o Protocol) bool {
	return p.Name == o.Name && bytes.Equal(p.Metadata, o.Metadata)
}

// Member is a member of a State.
type Member struct {
	ID, InstanceID, ClientID, ClientHost string
	SessionTimeoutMs, RebalanceTimeoutMs int32
	Protocols                            []Protocol
	Assignment                           []byte
	// Epoch is the member's last epoch in the consumer protocol, which it uses as its generation until it rejoins. It is 0
	// unless the State is the result of Adopt.
	Epoch int32
}

// Subscription returns the member's metadata for a protocol, or nil if the member does not support it.
func (m *Member) Subscription(protocol string) []byte {
	for _, p := range m.Protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// State is the latest completed generation of a classic group.
type State struct {
	Generation             int32
	ProtocolType, Protocol string
	// Leader is empty if there are no members, or if the State is the result of Adopt.
	Leader  string
	Members []Member
}

// sizeBytes returns the total size of the members' ids, subscriptions and assignments.
func (s *State) sizeBytes() int {
	n := 0
	for i := range s.Members {
		m := &s.Members[i]
		n += len(m.ID) + len(m.InstanceID) + len(m.ClientID) + len(m.Assignment) + ProtocolBytes(m.Protocols)
	}
	return n
}

// ProtocolBytes returns the total size of the names and subscriptions in protocols.
func ProtocolBytes(protocols []Protocol) int {
	n := 0
	for _, p := range protocols {
		n += len(p.Name) + len(p.Metadata)
	}
	return n
}

// Proto converts the state to its form in the log. It returns nil for a nil state.
func (s *State) Proto() *metav1.ClassicGroup {
	if s == nil {
		return nil
	}
	out := &metav1.ClassicGroup{Generation: s.Generation, ProtocolType: s.ProtocolType, Protocol: s.Protocol, Leader: s.Leader}
	for i := range s.Members {
		m := &s.Members[i]
		out.Members = append(out.Members, &metav1.ClassicMember{
			MemberId: m.ID, InstanceId: m.InstanceID, ClientId: m.ClientID, ClientHost: m.ClientHost,
			SessionTimeoutMs: m.SessionTimeoutMs, RebalanceTimeoutMs: m.RebalanceTimeoutMs, Assignment: m.Assignment,
			Protocols: ProtocolsToProto(m.Protocols), Epoch: m.Epoch,
		})
	}
	return out
}

// FromProto is the inverse of Proto.
func FromProto(g *metav1.ClassicGroup) *State {
	if g == nil {
		return nil
	}
	s := &State{Generation: g.GetGeneration(), ProtocolType: g.GetProtocolType(), Protocol: g.GetProtocol(), Leader: g.GetLeader()}
	for _, m := range g.GetMembers() {
		s.Members = append(s.Members, Member{
			ID: m.GetMemberId(), InstanceID: m.GetInstanceId(), ClientID: m.GetClientId(), ClientHost: m.GetClientHost(),
			SessionTimeoutMs: m.GetSessionTimeoutMs(), RebalanceTimeoutMs: m.GetRebalanceTimeoutMs(), Assignment: m.GetAssignment(),
			Protocols: ProtocolsFromProto(m.GetProtocols()), Epoch: m.GetEpoch(),
		})
	}
	return s
}

// ProtocolsToProto converts protocols to their form in the log.
func ProtocolsToProto(protocols []Protocol) (out []*metav1.ClassicProtocol) {
	for _, p := range protocols {
		out = append(out, &metav1.ClassicProtocol{Name: p.Name, Metadata: p.Metadata})
	}
	return out
}

// ProtocolsFromProto is the inverse of ProtocolsToProto.
func ProtocolsFromProto(protocols []*metav1.ClassicProtocol) (out []Protocol) {
	for _, p := range protocols {
		out = append(out, Protocol{p.GetName(), p.GetMetadata()})
	}
	return out
}
