package group

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// NamedState is the state of a group together with its name.
type NamedState struct {
	Name string
	State

	// LatestChange is the change that an undo would revert, or nil. EncodeStates omits it.
	LatestChange *Change
}

func specToProto(s Spec) *metav1.GroupMemberSpec {
	return &metav1.GroupMemberSpec{
		MemberId: s.MemberID, InstanceId: s.InstanceID, ClientId: s.ClientID, ClientHost: s.ClientHost,
		Topics: s.Topics, SessionTimeoutMs: s.SessionTimeoutMs, RebalanceTimeoutMs: s.RebalanceTimeoutMs,
		Kafka: s.Kafka, Pattern: s.Pattern, Names: s.Names, Assignor: s.Assignor, Rack: s.Rack,
		ClassicProtocols: classic.ProtocolsToProto(s.Protocols),
	}
}

func specFromProto(s *metav1.GroupMemberSpec) Spec {
	return Spec{
		MemberID: s.GetMemberId(), InstanceID: s.GetInstanceId(), ClientID: s.GetClientId(), ClientHost: s.GetClientHost(),
		Topics: s.GetTopics(), SessionTimeoutMs: s.GetSessionTimeoutMs(), RebalanceTimeoutMs: s.GetRebalanceTimeoutMs(),
		Kafka: s.GetKafka(), Pattern: s.GetPattern(), Names: s.GetNames(), Assignor: s.GetAssignor(), Rack: s.GetRack(),
		Protocols: classic.ProtocolsFromProto(s.GetClassicProtocols()),
	}
}

func topicsToProto(topics map[string][]uint64) []*metav1.GroupTopic {
	var out []*metav1.GroupTopic
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		out = append(out, &metav1.GroupTopic{Name: name, PartitionIds: topics[name]})
	}
	return out
}

func topicsFromProto(topics []*metav1.GroupTopic) map[string][]uint64 {
	out := make(map[string][]uint64, len(topics))
	for _, t := range topics {
		out[t.GetName()] = t.GetPartitionIds()
	}
	return out
}

// EncodeStates encodes groups for sending to another node.
func EncodeStates(groups []NamedState) ([][]byte, error) {
	out := make([][]byte, len(groups))
	for i := range groups {
		var err error
		if out[i], err = proto.Marshal(stateToProto(groups[i].Name, 0, &groups[i].State)); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// DecodeStates is the inverse of EncodeStates.
func DecodeStates(data [][]byte) ([]NamedState, error) {
	out := make([]NamedState, len(data))
	for i := range data {
		g := &metav1.ShardGroup{}
		if err := proto.Unmarshal(data[i], g); err != nil {
			return nil, fmt.Errorf("decode group: %w", err)
		}
		out[i] = NamedState{Name: g.GetGroup(), State: stateFromProto(g)}
	}
	return out, nil
}

func stateToProto(name string, changedMs int64, s *State) *metav1.ShardGroup {
	out := &metav1.ShardGroup{Group: name, Epoch: s.Epoch, Moving: s.Reconciling, Topics: topicsToProto(s.Topics), ChangedMs: changedMs, Classic: s.Classic.Proto()}
	out.Members = membersToProto(s.Members)
	return out
}

func membersToProto(members []Member) (out []*metav1.ShardGroupMember) {
	for _, m := range members {
		out = append(out, &metav1.ShardGroupMember{
			Spec: specToProto(m.Spec), Sequence: m.Sequence, CommitSequence: m.CommitSequence, Epoch: m.Epoch, PreviousEpoch: m.PreviousEpoch, Away: m.Away,
			Assigned: m.Assigned, Revoking: m.Revoking, Target: m.Target, AssignmentEpochs: m.AssignmentEpochs,
		})
	}
	return out
}

func stateFromProto(g *metav1.ShardGroup) State {
	s := State{Epoch: g.GetEpoch(), Reconciling: g.GetMoving(), Topics: topicsFromProto(g.GetTopics()), Classic: classic.FromProto(g.GetClassic())}
	s.Members = membersFromProto(g.GetMembers())
	return s
}

func membersFromProto(members []*metav1.ShardGroupMember) (out []Member) {
	for _, m := range members {
		out = append(out, Member{
			Spec: specFromProto(m.GetSpec()), Sequence: m.GetSequence(), CommitSequence: m.GetCommitSequence(), Epoch: m.GetEpoch(), PreviousEpoch: m.GetPreviousEpoch(), Away: m.GetAway(),
			Assigned: m.GetAssigned(), Revoking: m.GetRevoking(), Target: m.GetTarget(), AssignmentEpochs: m.GetAssignmentEpochs(),
		})
	}
	return out
}
