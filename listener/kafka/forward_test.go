package kafka

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
)

// A member must learn about the new coordinator from a heartbeat while its commits are still being forwarded.
func TestHeartbeatForwardingEndsBeforeCommitForwarding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f forwarding
		require.False(t, f.shouldForward(2, kmsg.OffsetCommit), "this node has never coordinated the slot")
		f.record(2, kmsg.OffsetCommit, true)
		require.False(t, f.shouldForward(3, kmsg.OffsetCommit))

		<-time.After(heartbeatForwardWindow - time.Second)
		require.True(t, f.shouldForward(2, kmsg.Heartbeat))
		f.record(2, kmsg.Heartbeat, false)

		<-time.After(time.Second)
		require.False(t, f.shouldForward(2, kmsg.Heartbeat), "a forwarded request does not extend the time")
		require.False(t, f.shouldForward(2, kmsg.ConsumerGroupHeartbeat))
		require.True(t, f.shouldForward(2, kmsg.OffsetCommit))

		<-time.After(commitForwardWindow - heartbeatForwardWindow)
		require.False(t, f.shouldForward(2, kmsg.OffsetCommit))
	})
}

func TestLeavingNodeWaitsOnlyForMembersOfMovedSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f forwarding
		first := time.Now()
		f.record(0, kmsg.Heartbeat, true)
		<-time.After(time.Second)
		f.record(0, kmsg.OffsetCommit, true)
		f.record(1, kmsg.Heartbeat, true)

		require.Equal(t, first, f.leave(func(slot uint32) bool { return slot == 0 }))
		require.False(t, f.shouldForward(0, kmsg.Heartbeat))
		require.True(t, f.shouldForward(0, kmsg.OffsetCommit))
	})
}

// rebalancingCoordinator is a peer that responds to every forwarded heartbeat with REBALANCE_IN_PROGRESS, or fails
// with err.
type rebalancingCoordinator struct {
	nodev1.NodeServiceClient

	err error
}

func (c *rebalancingCoordinator) ForwardKafka(context.Context, *nodev1.ForwardKafkaRequest, ...grpc.CallOption) (*nodev1.ForwardKafkaResponse, error) {
	res := kmsg.HeartbeatResponse{ErrorCode: codeRebalanceInProgress}
	return &nodev1.ForwardKafkaResponse{Body: res.AppendTo(nil)}, c.err
}

func TestForwardedRequestsAreCountedByResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		peer := &rebalancingCoordinator{NodeServiceClient: f.Peers["n2"].NodeServiceClient}
		f.Peers["n2"].NodeServiceClient = peer
		shard, c := f.Shards[f.Coordinator(t, "g")], f.connect(t, false)
		heartbeat := func(code int16, succeeded, failed float64) {
			t.Helper()
			res := roundTrip(t, c, &kmsg.HeartbeatRequest{Group: "g", MemberID: "m"}, &kmsg.HeartbeatResponse{})
			require.Equal(t, code, res.ErrorCode)
			require.Equal(t, []float64{succeeded, failed}, []float64{testutil.ToFloat64(f.forwardMetrics.succeeded), testutil.ToFloat64(f.forwardMetrics.failed)})
		}
		heartbeat(codeUnknownMember, 0, 0) // served by this node

		shard.Set(func() { shard.LeaderID = "n2/r" })
		heartbeat(codeRebalanceInProgress, 1, 0)

		peer.err = errors.New("connection reset")
		heartbeat(codeNotCoordinator, 1, 1)
		peer.err = nil
		heartbeat(codeRebalanceInProgress, 2, 1) // a failure does not end forwarding

		shard.Set(func() { shard.LeaderID = "" })
		start := time.Now()
		heartbeat(codeNotCoordinator, 2, 2)
		require.Greater(t, time.Since(start), probeTimeout)
		start = time.Now()
		heartbeat(codeNotCoordinator, 2, 3)
		require.LessOrEqual(t, time.Since(start), probeTimeout, "only the first request waits long on a node that is cut off")
	})
}

func TestDelayedForwardedCommitIsRejected(t *testing.T) {
	f, coordinator := newGroupFixture(t)
	coordinator.SetInitialDelay(0)
	c := f.dial(t)
	joined := roundTrip(t, c, &kmsg.JoinGroupRequest{
		Group: "g", SessionTimeoutMillis: 30_000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	}, &kmsg.JoinGroupResponse{})
	sync := &kmsg.SyncGroupRequest{Group: "g", MemberID: joined.MemberID, Generation: joined.Generation}
	require.Zero(t, roundTrip(t, c, sync, &kmsg.SyncGroupResponse{}).ErrorCode)
	commit := func(offset int64) *kmsg.OffsetCommitRequest {
		return &kmsg.OffsetCommitRequest{
			Version: 2, Group: "g", MemberID: joined.MemberID, Generation: joined.Generation,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}},
		}
	}
	forward := func(ctx context.Context, r *kmsg.OffsetCommitRequest) ([]byte, error) {
		return f.ServeForwarded(ctx, routing.KafkaRequest{Key: r.Key(), Version: r.Version, Body: r.AppendTo(nil)})
	}
	requireStored := func(want int64) {
		t.Helper()
		offsets, err := coordinator.Offsets(t.Context(), "g", nil)
		require.NoError(t, err)
		require.Len(t, offsets, 1)
		require.Equal(t, want, offsets[0].Offset)
	}

	_, err := forward(t.Context(), commit(2))
	require.NoError(t, err)
	requireStored(2)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	// A proposal would outlast the canceled call. It goes to another partition, where no later commit can hide it.
	abandoned := commit(1)
	abandoned.Topics[0].Partitions[0].Partition = 1
	_, _ = forward(canceled, abandoned) // Nobody receives this result.

	roundTrip(t, c, commit(4), &kmsg.OffsetCommitResponse{})
	body, err := forward(t.Context(), commit(3))
	require.NoError(t, err, "the forwarding node would repeat the commit after an error")
	res := kmsg.OffsetCommitResponse{Version: 2}
	require.NoError(t, res.ReadFrom(body))
	require.Equal(t, codeCoordinatorNotAvailable, res.Topics[0].Partitions[0].ErrorCode)
	requireStored(4)
}
