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
