package kafka

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/shard/group/classic"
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

func memberCommit(epoch int32, offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 9, Group: "g", MemberID: "m", Generation: epoch, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}},
	}}
}

func TestDelayedForwardedCommitIsRejected(t *testing.T) {
	f, coordinator := newGroupFixture(t)
	c := f.dial(t)
	join := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: "g", MemberID: "m", SubscribedTopicNames: []string{"t"}}
	epoch := roundTrip(t, c, join, &kmsg.ConsumerGroupHeartbeatResponse{}).MemberEpoch
	forward := func(offset int64) error {
		r := memberCommit(epoch, offset)
		_, err := f.ServeForwarded(t.Context(), routing.KafkaRequest{Key: r.Key(), Version: r.Version, Body: r.AppendTo(nil)})
		return err
	}
	stored := func() int64 {
		offsets, err := coordinator.Offsets(t.Context(), "g", nil)
		require.NoError(t, err)
		require.Len(t, offsets, 1)
		return offsets[0].Offset
	}
	require.NoError(t, forward(1))
	require.EqualValues(t, 1, stored())
	roundTrip(t, c, memberCommit(epoch, 3), &kmsg.OffsetCommitResponse{})
	require.ErrorIs(t, forward(2), classic.ErrNotCoordinator)
	require.EqualValues(t, 3, stored())
}

// silentCoordinator is a peer whose responses never arrive.
type silentCoordinator struct {
	nodev1.NodeServiceClient

	requests atomic.Int64
}

func (c *silentCoordinator) ForwardKafka(
	ctx context.Context, _ *nodev1.ForwardKafkaRequest, options ...grpc.CallOption,
) (*nodev1.ForwardKafkaResponse, error) {
	for _, o := range options {
		if p, ok := o.(grpc.PeerCallOption); ok {
			p.PeerAddr.Addr = &net.TCPAddr{} // The address tells the caller that the request was sent.
		}
	}
	c.requests.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestCommitWithUnknownOutcomeEndsForwarding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Meta.CreateTopic(t, "t", 1, nil)
		peer := &silentCoordinator{NodeServiceClient: f.Peers["n2"].NodeServiceClient}
		f.Peers["n2"].NodeServiceClient = peer
		shard, c := f.Shards[f.Coordinator(t, "g")], f.connect(t, false)
		commit := func() int16 {
			return roundTrip(t, c, memberCommit(1, 0), &kmsg.OffsetCommitResponse{}).Topics[0].Partitions[0].ErrorCode
		}
		commit() // served by this node

		shard.Set(func() { shard.LeaderID = "" })
		require.Equal(t, codeNotCoordinator, commit())
		shard.Set(func() { shard.LeaderID = "n2/r" })
		require.Equal(t, codeNotCoordinator, commit())
		sent := peer.requests.Load()
		require.Positive(t, sent, "a commit that was never sent does not end forwarding")

		require.Equal(t, codeNotCoordinator, commit())
		require.Equal(t, sent, peer.requests.Load())
	})
}
