package admin

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/shard/slots"
)

func TestDecommissionCountsWhatHappensAfterItsCheck(t *testing.T) {
	f := newScalingFixture(t, 1)
	f.Meta.RegisterNode(t, "n4")
	f.Meta.RegisterNode(t, "n5")
	f.alive = func(id string) bool { return id != "n5" }
	f.cfg.CanLeave = func(id string) error {
		require.NoError(t, f.Meta.View().CheckDrain(id, f.alive))
		return f.setNodeState(t.Context(), "n2", fsm.NodeDraining)
	}
	require.ErrorContains(t, errorOf(f.DecommissionNode(t.Context(), &streamhousev1.DecommissionNodeRequest{NodeId: "n3"})), "2 other active nodes are alive")
}

func TestOperatorCannotChooseAnUnfitLeader(t *testing.T) {
	f := newScalingFixture(t, 1)
	f.Meta.RegisterNode(t, "n1", "kafka/out")
	f.Meta.RegisterNode(t, "n3", "kafka/out")
	f.cfg.Fitness = func(id string) fitness.State {
		if id == "n3" {
			return fitness.State{Faults: fitness.Of(fitness.WritesRejected)}
		}
		return fitness.State{}
	}
	for node, want := range map[string]string{"n2": "lacks the listener kafka/out", "n3": "rejects writes"} {
		require.ErrorContains(t, errorOf(f.TransferLeader(t.Context(), &streamhousev1.TransferLeaderRequest{Shard: 0, NodeId: node})), want)
		require.ErrorContains(t, errorOf(f.ShrinkCluster(t.Context(), &streamhousev1.ShrinkClusterRequest{NodeId: node})), want)
	}
	require.Empty(t, f.Shards[0].TransferTargets)
	f.cfg.Fitness = func(string) fitness.State { return fitness.State{Faults: fitness.Of(fitness.WritesRejected)} }
	require.NoError(t, errorOf(f.TransferLeader(t.Context(), &streamhousev1.TransferLeaderRequest{Shard: 0, NodeId: "n3"})), "the leader is just as full")
}

func TestShardCountMustHoldTheGroups(t *testing.T) {
	for _, c := range []struct {
		stays, moves int64
		fits         bool
	}{{500, 450, true}, {500, 451, false}, {0, 990, false}, {1200, 0, true}} {
		f := newScalingFixture(t, 1)
		f.cfg.Report = func(context.Context) *routing.NodeReport {
			return &routing.NodeReport{ShardLimits: []routing.ShardLimit{
				{Shard: 0, Usage: slots.Usage{Name: "group members", Used: c.stays, Limit: 1000}},
				{Shard: 1, Usage: slots.Usage{Name: "group members", Used: c.moves, Limit: 1000}},
			}}
		}
		require.NoError(t, errorOf(f.SetShardCount(t.Context(), &streamhousev1.SetShardCountRequest{Shards: 3})))
		if err := errorOf(f.SetShardCount(t.Context(), &streamhousev1.SetShardCountRequest{Shards: 1})); c.fits {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, "group members would have to move")
		}
	}
}
