package routing_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

func TestCutLinkHidesNoLeader(t *testing.T) {
	for _, hasReplica := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := brokertest.NewCluster(t, hasReplica)
			f.Peers["n2"].Frozen.Store(true)
			require.Empty(t, f.Router.LiveLeader(t.Context(), 1).NodeID, "n3 names n2, but cannot reach it either")

			n2 := brokertest.NewPeer("n2")
			n2.Shards, f.Peers["n3"].Reaches["n2"] = f.Peers["n2"].Shards, n2
			started := time.Now()
			require.Equal(t, routing.LeaderInfo{NodeID: "n2", Term: 3, InSync: []string{"n1/r", "n2/r", "n3/r"}}, f.Router.LiveLeader(t.Context(), 1))
			require.Less(t, time.Since(started), routing.QueryTimeout)
		})
	}
}

func TestLiveLeaderDoesNotWaitForReplacedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := brokertest.NewCluster(t, true)
		f.Peers["n2"].Frozen.Store(true)
		f.Peers["n3"].Reaches["n2"] = f.Peers["n2"]
		started := time.Now()
		electLater(f.Shards[1], "n3/r")
		require.Equal(t, "n3", f.Router.LiveLeader(t.Context(), 1).NodeID)
		require.Less(t, time.Since(started), routing.QueryTimeout)
	})
}

func electLater(s *brokertest.Shard, replicaID string) {
	time.AfterFunc(200*time.Millisecond, func() { s.Set(func() { s.LeaderID = replicaID }) })
}

func TestLiveLeaderRecoversOnSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := brokertest.NewCluster(t, true)
		f.Peers["n2"].Down, f.Peers["n3"].Down = true, true
		require.Empty(t, f.Router.LiveLeader(t.Context(), 1).NodeID)
		f.Peers["n2"].Down, f.Peers["n2"].Delay = false, 600*time.Millisecond
		require.Equal(t, "n2", f.Router.LiveLeader(t.Context(), 1).NodeID)
	})
}

func TestPollingClientWaitsOnlyForQueriesAndTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := brokertest.NewCluster(t, true)
		s, polling := f.Shards[1], routing.ForPollingClient(t.Context())
		f.Peers["n2"].Delay = 600 * time.Millisecond
		require.Equal(t, "n2", f.Router.LiveLeader(polling, 1).NodeID, "a slow link")

		f.Peers["n2"].Delay = 0
		s.Set(func() { s.LeaderID = "" })
		time.AfterFunc(30*time.Millisecond, func() { s.Set(func() { s.LeaderID = "n2/r" }) })
		require.Equal(t, "n2", f.Router.LiveLeader(polling, 1).NodeID, "a leader transfer")

		f.Peers["n2"].Down = true
		time.AfterFunc(700*time.Millisecond, func() { s.Set(func() { s.LeaderID = "n3/r" }) })
		require.Empty(t, f.Router.LiveLeader(polling, 1).NodeID)
		require.Equal(t, "n3", f.Router.LiveLeader(t.Context(), 1).NodeID, "other clients still wait for the election")
	})
}

func TestPollingClientWaitsOnceForUnresponsiveReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, polling := brokertest.NewCluster(t, true), routing.ForPollingClient(t.Context())
		f.Peers["n2"].Frozen.Store(true)
		require.Empty(t, f.Router.LiveLeader(polling, 1).NodeID)
		started := time.Now()
		require.Empty(t, f.Router.LiveLeader(polling, 1).NodeID)
		require.Less(t, time.Since(started), routing.QueryTimeout/2)
	})
}

func TestSickNodeNamesLeaderOfItsReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := brokertest.NewCluster(t, true)
		f.Peers["n2"].Stalled, f.Peers["n3"].Stalled = true, true
		require.Empty(t, f.Router.LiveLeader(t.Context(), 1).NodeID)
		f.SetFaults("n1", fitness.DiskSlow)
		require.Empty(t, f.Router.LiveLeader(t.Context(), 1).NodeID, "a slow disk does not explain the missing responses")
		f.SetFaults("n1", fitness.Network)
		require.Equal(t, routing.LeaderInfo{NodeID: "n2", Term: 1}, f.Router.LiveLeader(t.Context(), 1))
	})
}

func TestRequestLeavesReplacedLeader(t *testing.T) {
	for name, tt := range map[string]struct {
		idempotent bool
		faults     []fitness.Cause
		servedBy   string
	}{
		"an idempotent request is retried":       {idempotent: true, servedBy: "n3"},
		"another one waits for a healthy node":   {servedBy: "n2"},
		"another one is abandoned at a sick one": {faults: []fitness.Cause{fitness.DiskStalled}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, servedBy := brokertest.NewCluster(t, true), ""
				f.SetFaults("n2", tt.faults...)
				electLater(f.Shards[1], "n3/r")
				err := f.Router.OnLeader(t.Context(), routing.Call{Shard: 1, Idempotent: tt.idempotent}, func(ctx context.Context, to routing.Target) error {
					if err := pause.For(ctx, 3*time.Second); err != nil {
						return routing.OutcomeUnknown(err)
					}
					servedBy = to.NodeID
					return nil
				})
				require.Equal(t, tt.servedBy, servedBy)
				require.Equal(t, tt.servedBy == "", err != nil)
			})
		})
	}
}
