package kafka

import (
	"io"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestMetadataAvoidsSickNode(t *testing.T) {
	f := newAdminFixture(t)
	check := func(controller int32, brokers int, why string) {
		t.Helper()
		res := roundTrip(t, f.dial(t), &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{}}, &kmsg.MetadataResponse{})
		require.Equal(t, controller, res.ControllerID, why)
		require.Len(t, res.Brokers, brokers, why)
	}
	f.SetFaults("n1", fitness.DiskStalled)
	check(2, 3, "n1 may still coordinate a consumer group")
	f.Shards[0].Set(func() { f.Shards[0].LeaderID = "n3/r" })
	check(2, 2, "no client needs n1")
	f.SetFaults("n2", fitness.DiskStalled)
	check(1, 3, "most nodes are sick")
	f.SetFaults("n2")
	f.SetFaults("n1", fitness.DiskSlow, fitness.CommitsSlow, fitness.PeerUnreachable, fitness.StoreUnavailable)
	check(2, 3, "n1 still responds")
	f.SetFaults("n1", fitness.WritesRejected)
	check(1, 3, "a node with a full disk still forwards requests")
}

func TestIsolatedNodeDisconnectsClientWithoutLeader(t *testing.T) {
	f := newAdminFixture(t)
	var isolated atomic.Bool
	f.cfg.Isolated = isolated.Load
	for _, s := range f.Shards {
		s.Set(func() { s.LeaderID = "" })
	}
	c := f.dial(t)
	for _, cutOff := range []bool{false, true} {
		isolated.Store(cutOff)
		require.True(t, lacksLeader(roundTrip(t, c, &kmsg.MetadataRequest{Version: 9}, &kmsg.MetadataResponse{}).Topics[0]))
	}
	_, err := c.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
}
