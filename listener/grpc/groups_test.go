package grpc

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

// firstHeartbeat returns the heartbeat with which a member joins.
func firstHeartbeat() *streamhousev1.GroupHeartbeatRequest {
	return &streamhousev1.GroupHeartbeatRequest{Group: "g", MemberId: "m", Sequence: 1, Topics: []string{"t"}}
}

func (f *fixture) heartbeat(t *testing.T, req *streamhousev1.GroupHeartbeatRequest) *streamhousev1.GroupHeartbeatResponse {
	t.Helper()
	ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 5}})
	res, err := f.GroupHeartbeat(ctx, req)
	require.NoError(t, err)
	return res
}

func (f *fixture) describe(t *testing.T, name string) *streamhousev1.DescribeGroupResponse {
	t.Helper()
	res, err := f.DescribeGroup(t.Context(), &streamhousev1.DescribeGroupRequest{Group: name})
	require.NoError(t, err)
	return res
}

// A node that has just started knows no shards. It must not assume that shard 0 coordinates every group, because two
// coordinators could assign a partition to two members.
func TestGroupRequestsBeforeShardsAreKnown(t *testing.T) {
	f, _ := newTopicFixture(t, true, 2)
	f.Meta.FinishUpgrade(t)
	name := ""
	for i := 0; name == ""; i++ {
		if g := fmt.Sprint("g", i); f.Coordinator(t, g) == 1 {
			name = g
		}
	}
	join := firstHeartbeat()
	join.Group = name
	f.Meta.SimulateRestart()
	f.Meta.Down = metadata.ErrNoLeader
	_, err := f.GroupHeartbeat(t.Context(), join)
	brokertest.RequireReason(t, reason.NoLeader, err)
	_, err = f.ListGroups(t.Context(), &streamhousev1.ListGroupsRequest{})
	brokertest.RequireReason(t, reason.NoLeader, err)

	f.Meta.Down = nil
	_, err = f.GroupHeartbeat(t.Context(), join)
	require.NoError(t, err)
	require.Empty(t, f.groupsOf(t, 0))
	require.Equal(t, name, f.groupsOf(t, 1)[0].Name)
}

// groupsOf returns the consumer groups that a shard stores.
func (f *fixture) groupsOf(t *testing.T, shard uint32) []group.NamedState {
	t.Helper()
	groups, err := f.Shards[shard].GroupCoordinator().Groups(t.Context(), nil)
	require.NoError(t, err)
	return groups
}

// A member can join through any node, and the group is described with its partitions, offsets and lag.
func TestGroupThroughAnyNode(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) { // virtual time, so that the session cannot expire
			f, topic := newTopicFixture(t, replicas, 2)
			f.Meta.FinishUpgrade(t)
			coordinator := f.Coordinator(t, "g")
			f.produce(t, 0, "0", "1", "2")

			res := f.heartbeat(t, firstHeartbeat())
			require.Equal(t, int32(1), res.GetMemberEpoch())
			require.Equal(t, int32(3000), res.GetHeartbeatIntervalMs())
			require.Len(t, res.GetAssigned(), 1)
			require.Equal(t, []int32{0, 1}, res.GetAssigned()[0].GetPartitions())

			next := proto.CloneOf(firstHeartbeat())
			next.MemberEpoch, next.Sequence, next.SessionTimeoutMs, next.Owned = 1, 2, 6000, res.GetAssigned()
			require.Equal(t, int32(1000), f.heartbeat(t, next).GetHeartbeatIntervalMs())

			require.NoError(t, f.Shards[coordinator].GroupCoordinator().CommitOffsets(t.Context(), "g", group.Committer{MemberID: "m", Epoch: 1}, []group.Offset{{PartitionID: topic.PartitionIDs[0], Offset: 1, Metadata: "x"}}))
			d := f.describe(t, "g")
			require.Equal(t, streamhousev1.GroupState_GROUP_STATE_STABLE, d.GetState())
			require.Equal(t, fsm.NodeOf(f.Shards[coordinator].LeaderID), d.GetCoordinator())
			require.Equal(t, "10.0.0.1", d.GetMembers()[0].GetClientHost())
			require.Len(t, d.GetPartitions(), 2)
			require.Equal(t, replicas, d.GetPartitions()[0].GetLagSeconds() > 0, "only n1 has a lag monitor")
			d.GetPartitions()[0].LagSeconds = nil
			require.Equal(t, "topic:\"t\" committed_offset:1 metadata:\"x\" high_watermark:3 lag:2 member_id:\"m\" log_end_offset:3", strings.ReplaceAll(d.GetPartitions()[0].String(), "  ", " "))
			require.Equal(t, int64(-1), d.GetPartitions()[1].GetCommittedOffset())

			list, err := f.ListGroups(t.Context(), &streamhousev1.ListGroupsRequest{})
			require.NoError(t, err)
			require.Len(t, list.GetGroups(), 1)
			require.Equal(t, int32(1), list.GetGroups()[0].GetMembers())

			leave := &streamhousev1.LeaveGroupRequest{Group: "g", MemberId: "m", MemberEpoch: 1}
			for range 2 {
				_, err = f.LeaveGroup(t.Context(), leave)
				require.NoError(t, err, "leaving is idempotent")
			}
			require.Len(t, f.describe(t, "g").GetPartitions(), 2, "partitions that the group never read are listed too")
			_, err = f.DeleteGroup(t.Context(), &streamhousev1.DeleteGroupRequest{Group: "g"})
			require.NoError(t, err)
			_, err = f.DeleteGroup(t.Context(), &streamhousev1.DeleteGroupRequest{Group: "g"})
			brokertest.RequireReason(t, reason.GroupNotFound, err)
			_, err = f.DescribeGroup(t.Context(), &streamhousev1.DescribeGroupRequest{Group: "g"})
			brokertest.RequireReason(t, reason.GroupNotFound, err)
		})
	}
}

func TestGroupHeartbeatValidation(t *testing.T) {
	f := newFixture(t, true)
	for field, change := range map[string]func(*streamhousev1.GroupHeartbeatRequest){
		"group":                func(r *streamhousev1.GroupHeartbeatRequest) { r.Group = "a\x00b" },
		"member_id":            func(r *streamhousev1.GroupHeartbeatRequest) { r.MemberId = "" },
		"instance_id":          func(r *streamhousev1.GroupHeartbeatRequest) { r.InstanceId = "a\nb" },
		"client_id":            func(r *streamhousev1.GroupHeartbeatRequest) { r.ClientId = strings.Repeat("x", 250) },
		"member_epoch":         func(r *streamhousev1.GroupHeartbeatRequest) { r.MemberEpoch = -1 },
		"sequence":             func(r *streamhousev1.GroupHeartbeatRequest) { r.Sequence = 0 },
		"topics":               func(r *streamhousev1.GroupHeartbeatRequest) { r.Topics = nil },
		"session_timeout_ms":   func(r *streamhousev1.GroupHeartbeatRequest) { r.SessionTimeoutMs = 999 },
		"rebalance_timeout_ms": func(r *streamhousev1.GroupHeartbeatRequest) { r.RebalanceTimeoutMs = -1 },
	} {
		t.Run(field, func(t *testing.T) {
			req := firstHeartbeat()
			change(req)
			_, err := f.GroupHeartbeat(t.Context(), req)
			require.Equal(t, field, brokertest.RequireReason(t, reason.InvalidField, err)["field"])
		})
	}
	req := firstHeartbeat()
	long := make([]string, 200)
	for i := range long {
		long[i] = fmt.Sprintf("%0200d", i)
	}
	for _, topics := range [][]string{{"a b"}, long} {
		req.Topics = topics
		_, err := f.GroupHeartbeat(t.Context(), req)
		brokertest.RequireReason(t, reason.InvalidField, err)
	}
}

// The error for an instance id in use names the member that holds it and the remaining time.
func TestInstanceInUseErrorDetails(t *testing.T) {
	inUseErr := &group.InstanceInUseError{Member: group.Spec{MemberID: "m1", ClientHost: "10.0.0.1"}, Wait: 1500 * time.Millisecond}
	meta := brokertest.RequireReason(t, reason.InstanceIDInUse, fmt.Errorf("x: %w", inUseErr))
	require.Equal(t, map[string]string{"member_id": "m1", "wait_ms": "1500"}, meta)
	require.ErrorContains(t, inUseErr, "wait 1.5s")
}
