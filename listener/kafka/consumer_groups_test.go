package kafka

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/shard/group"
)

// A member stays in its group even if the sequence numbers of its earlier heartbeats came from a node whose clock was
// ahead.
func TestHeartbeatSurvivesClockSkew(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.CreateTopic(t, "t", 1, nil)
	shard := f.Shards[f.Coordinator(t, "g")]
	shard.LeaderID = "n1/r"
	joined, err := shard.GroupCoordinator().RunGroup(t.Context(), group.Command{Group: "g", Heartbeat: &group.Heartbeat{
		Spec:     group.Spec{MemberID: "a", Topics: []string{"t"}, SessionTimeoutMs: 300_000, RebalanceTimeoutMs: 300_000},
		Sequence: time.Now().Add(time.Hour).UnixMicro(),
	}})
	require.NoError(t, err)
	for _, epoch := range []int32{joined.Epoch, 0} { // the member continues, then rejoins
		r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		r.Group, r.MemberID, r.MemberEpoch, r.SubscribedTopicNames = "g", "a", epoch, []string{"t"}
		r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		require.Zero(t, roundTrip(t, f.dial(t), r, &kmsg.ConsumerGroupHeartbeatResponse{}).ErrorCode)
	}
}

// A member that omits its partition list still owns all its partitions. Another member gets a partition only after the
// owner sends a list without it.
func TestUnlistedPartitionsAreKept(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	topic := f.Meta.CreateTopic(t, "t", 2, nil)
	f.Shards[f.Coordinator(t, "g")].LeaderID = "n1/r"
	epochs := make(map[string]int32)
	// heartbeat sends a heartbeat and returns the member's assignment. If listed is not empty, the heartbeat reports
	// those partitions as owned.
	heartbeat := func(member string, listed ...int32) []int32 {
		r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		r.Group, r.MemberID, r.MemberEpoch = "g", member, epochs[member]
		if r.MemberEpoch == 0 {
			r.SubscribedTopicNames, r.RebalanceTimeoutMillis, r.Topics = []string{"t"}, 60_000, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		if len(listed) > 0 {
			r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: topic.UUID, Partitions: listed}}
		}
		res := roundTrip(t, f.dial(t), r, &kmsg.ConsumerGroupHeartbeatResponse{})
		require.Zero(t, res.ErrorCode)
		epochs[member] = res.MemberEpoch
		var got []int32
		for _, tp := range res.Assignment.Topics {
			got = append(got, tp.Partitions...)
		}
		return got
	}
	require.Len(t, heartbeat("a"), 2)
	require.Len(t, heartbeat("a"), 2)
	require.Empty(t, heartbeat("b"))
	kept := heartbeat("a")
	require.Len(t, kept, 1)
	require.Equal(t, kept, heartbeat("a"))
	require.Empty(t, heartbeat("b"), "member a has not released the partition yet")
	require.Equal(t, kept, heartbeat("a", kept...))
	require.Equal(t, []int32{1 - kept[0]}, heartbeat("b"))
}

// Tools that predate KIP-848 can see members that use the consumer protocol.
func TestDescribeGroupsShowsConsumerProtocolMembers(t *testing.T) {
	f, _ := newGroupFixture(t)
	join := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: "g", MemberID: "a", SubscribedTopicRegex: new("[s-u]")}
	require.Zero(t, roundTrip(t, f.dial(t), join, &kmsg.ConsumerGroupHeartbeatResponse{}).ErrorCode)
	g := roundTrip(t, f.dial(t), &kmsg.DescribeGroupsRequest{Groups: []string{"g"}}, &kmsg.DescribeGroupsResponse{}).Groups[0]
	require.Equal(t, []string{"Stable", "consumer", "uniform"}, []string{g.State, g.ProtocolType, g.Protocol})
	var assignment kmsg.ConsumerMemberAssignment
	require.NoError(t, assignment.ReadFrom(g.Members[0].MemberAssignment))
	require.Equal(t, []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{0, 1}}}, assignment.Topics)
	for _, encoded := range [][]byte{g.Members[0].ProtocolMetadata, g.Members[0].MemberAssignment} {
		require.Equal(t, []byte{0, 0, 0, 0}, encoded[len(encoded)-4:], "the user data must have the length 0, not -1")
	}
}
