package admin

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// timedHealth returns the cluster's health and the virtual time that the request took.
func (f *fixture) timedHealth(t *testing.T) (*ClusterHealth, time.Duration) {
	t.Helper()
	start := time.Now()
	h, err := f.ClusterHealth(t.Context())
	require.NoError(t, err)
	return h, time.Since(start)
}

func TestBusyReplicaIsNotLagging(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		trailsBy := 200 * time.Millisecond
		f.cfg.Status = func(transport.Group) (*replica.Status, error) { // one entry is committed every millisecond
			now := time.Now()
			return &replica.Status{ReplicaID: "n1/r", Term: 9, CommitIndex: uint64(now.UnixMilli()), AppliedIndex: uint64(now.Add(-trailsBy).UnixMilli())}, nil
		}
		lags := func(h *ClusterHealth) bool {
			return slices.ContainsFunc(h.Report.Lagging, func(r health.Replica) bool { return r.Node == "n1" })
		}
		h, took := f.timedHealth(t)
		require.False(t, lags(h))
		require.Equal(t, health.CatchUpTime, took, "the first request has nothing to compare with")
		shared, _ := f.timedHealth(t)
		require.Same(t, h, shared)

		for range 3 {
			require.NoError(t, pause.For(t.Context(), 3*time.Second))
			queries := f.Peers["n2"].Count("GetReplicas")
			h, took = f.timedHealth(t)
			require.False(t, lags(h))
			require.Zero(t, took)
			require.Equal(t, queries+1, f.Peers["n2"].Count("GetReplicas"))
		}
		require.Zero(t, f.Peers["n2"].Count("GetReplica"))

		trailsBy = 4 * time.Second
		require.NoError(t, pause.For(t.Context(), 3*time.Second))
		h, _ = f.timedHealth(t)
		require.True(t, lags(h))
	})
}

// frozenLeader is a metadata group whose leader does not respond.
type frozenLeader struct{ *brokertest.Metadata }

func (frozenLeader) Barrier(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestFrozenLeaderDelaysHealthByOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		lastContact := time.Now()
		f.locator = locate.New("n1", frozenLeader{f.Meta}, f.auth, f.Router, f.alive)
		f.cfg.CurrentAt = func() time.Time { return lastContact }
		f.Meta.LeaderID, f.Peers["n2"].Stalled = "n2", true
		h, took := f.timedHealth(t)
		require.Equal(t, routing.QueryTimeout, took)
		require.True(t, h.Outdated)
		require.Equal(t, lastContact, h.OutdatedSince)
		require.Contains(t, h.Report.Problems, "n2 does not respond")
	})
}

func TestStatusQueriesEachReplicaOfAnOlderNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // virtual time, because a slow node counts as unresponsive
		f := newFixture(t)
		want, err := f.GetClusterStatus(t.Context(), &streamhousev1.GetClusterStatusRequest{})
		require.NoError(t, err)
		f.Peers["n2"].OldRelease = true
		got, err := f.GetClusterStatus(t.Context(), &streamhousev1.GetClusterStatusRequest{})
		require.NoError(t, err)
		require.Equal(t, "n2", got.Shards[1].Leader)
		require.Equal(t, want.Shards[1].Replicas, got.Shards[1].Replicas)
		require.Equal(t, 2, f.Peers["n2"].Count("GetReplica"))
	})
}
