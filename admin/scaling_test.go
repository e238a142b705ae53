package admin

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// newScalingFixture returns a fixture with the topic t. Its even partitions are in shard 0, which n1 leads, and its odd
// partitions are in shard 1, which n2 leads.
func newScalingFixture(t *testing.T, partitions uint32) *fixture {
	t.Helper()
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", partitions, nil)
	f.Meta.FinishUpgrade(t)
	return f
}

func toShard(number uint32, partitions ...int32) MoveRequest {
	return MoveRequest{Topic: "t", Partitions: partitions, Shard: &number}
}

func TestMoveIsRejectedWithItsReason(t *testing.T) {
	drainNode := func(t *testing.T, f *fixture) {
		t.Helper()
		f.Meta.RegisterNode(t, "spare")
		require.NoError(t, f.EvacuateNode(t.Context(), "n2", fsm.NodeDraining))
	}
	apply := func(cmd *metav1.Command) func(*testing.T, *fixture) {
		return func(t *testing.T, f *fixture) {
			t.Helper()
			f.Meta.MustApply(t, cmd)
		}
	}
	drainShard := apply(fsm.ShardStateCommand(1, fsm.ShardDraining, 0))
	addShard := apply(&metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: 2}}})
	loseLeader := func(_ *testing.T, f *fixture) { f.Shards[1].Set(func() { f.Shards[1].LeaderID = "" }) }
	for _, c := range []struct {
		prepare func(*testing.T, *fixture)
		req     MoveRequest
		reason  reason.Reason
		message string
	}{
		{nil, MoveRequest{Topic: "t"}, reason.InvalidField, "destination: must be either a shard or a node"},
		{nil, MoveRequest{Topic: "none", NodeID: "n2"}, reason.TopicNotFound, `topic "none" does not exist`},
		{nil, toShard(1, 0, 4), reason.PartitionNotFound, `topic "t" has no partition 4`},
		{nil, toShard(1, -1), reason.PartitionNotFound, `topic "t" has no partition -1`},
		{nil, toShard(2), reason.ShardNotFound, "shard 2 does not exist"},
		{addShard, toShard(2), reason.CannotMove, "shard 2 is still starting"},
		{drainShard, toShard(1), reason.CannotMove, "shard 1 is draining"},
		{loseLeader, toShard(1), reason.CannotMove, "the destination, shard 1, has no leader"},
		{loseLeader, toShard(0), reason.CannotMove, "the source, shard 1, has no leader"},
		{nil, MoveRequest{Topic: "t", NodeID: "n9"}, reason.NodeNotFound, `node "n9" is not a member of the cluster`},
		{nil, MoveRequest{Topic: "t", NodeID: "n3"}, reason.CannotMove, "node n3 leads no active shard"},
		{drainShard, MoveRequest{Topic: "t", NodeID: "n2"}, reason.CannotMove, "node n2 leads no active shard"},
		{drainNode, MoveRequest{Topic: "t", NodeID: "n2"}, reason.CannotMove, "node n2 is being drained"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newScalingFixture(t, 4)
			if c.prepare != nil {
				c.prepare(t, f)
			}
			_, err := f.MovePartitions(t.Context(), c.req)
			require.EqualError(t, err, c.message)
			brokertest.RequireReason(t, c.reason, err)
			require.Zero(t, f.Meta.View().LastMoveID(), c.message)
		})
	}
}

func TestScalingProposesNothingToOlderNodes(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", 2, nil)
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelMoves-1)
	before, ctx := f.Meta.View(), t.Context()
	_, err := f.MovePartitions(ctx, toShard(1))
	for _, err := range []error{
		err, f.CancelMove(ctx, 1), f.PinPartitions(ctx, "t", nil, true), f.SetShardCount(ctx, 0, true), f.ShrinkCluster(ctx, ""), f.SetBalanceMode(ctx, "on"),
	} {
		brokertest.RequireReason(t, reason.FeatureLevelTooLow, err)
	}
	require.Equal(t, before.Index(), f.Meta.State.View().Index())
}

func TestLargeMoveIsSplit(t *testing.T) {
	f := newScalingFixture(t, 2*fsm.MaxMovePartitions+2)
	moves, err := f.MovePartitions(t.Context(), MoveRequest{Topic: "t", NodeID: "n2"})
	require.NoError(t, err)
	require.Len(t, moves, 2)
	require.Len(t, moves[0].Topics[0].Partitions, fsm.MaxMovePartitions)
	require.Equal(t, []PartitionSet{{Topic: "t", Partitions: []int32{2 * fsm.MaxMovePartitions}}}, moves[1].Topics)

	listed, err := f.ListMoves(t.Context())
	require.NoError(t, err)
	slices.Reverse(listed)
	for i, mv := range listed {
		require.Equal(t, []any{moves[i].ID, moves[i].Topics, uint32(0), uint32(1), "open"}, []any{mv.ID, mv.Topics, mv.From, mv.To, mv.StateName()})
	}
	require.Len(t, listed, 2)
}

func TestMoveOfAMovingPartitionStartsNothing(t *testing.T) {
	f := newScalingFixture(t, 4)
	moves, err := f.MovePartitions(t.Context(), toShard(1, 1, 3))
	require.NoError(t, err)
	require.Empty(t, moves, "the partitions are already there")
	_, err = f.MovePartitions(t.Context(), toShard(1, 2, 2))
	require.NoError(t, err)

	for _, req := range []MoveRequest{toShard(1), toShard(0), {Topic: "t", NodeID: "n1"}} {
		_, err = f.MovePartitions(t.Context(), req)
		require.EqualError(t, err, "partition 2 of topic t is already moving to shard 1 in move 1")
	}
	require.EqualValues(t, 1, f.Meta.View().LastMoveID())
	require.NoError(t, f.CancelMove(t.Context(), 1))
	require.NoError(t, f.CancelMove(t.Context(), 1), "a retry succeeds")
	brokertest.RequireReason(t, reason.CannotMove, f.CancelMove(t.Context(), 2))
}

func TestScalingSettings(t *testing.T) {
	f, ctx := newScalingFixture(t, 1), t.Context()
	require.NoError(t, f.SetShardCount(ctx, 5, false))
	require.NoError(t, f.SetBalanceMode(ctx, "on"))
	require.Equal(t, fsm.Scaling{ShardTarget: 5, Balance: fsm.BalanceOn}, f.Meta.View().Scaling())
	require.NoError(t, f.SetShardCount(ctx, 0, true))
	require.NoError(t, f.ShrinkCluster(ctx, "n2"))
	require.Equal(t, fsm.Scaling{AutoShards: true, Balance: fsm.BalanceOn, ShrinkTo: "n2"}, f.Meta.View().Scaling())
	require.NoError(t, f.ShrinkCluster(ctx, ""))

	brokertest.RequireReason(t, reason.InvalidField, f.SetShardCount(ctx, 0, false))
	brokertest.RequireReason(t, reason.InvalidField, f.SetShardCount(ctx, 3, true))
	brokertest.RequireReason(t, reason.CannotPlaceReplicas, f.SetShardCount(ctx, 500, false))
	brokertest.RequireReason(t, reason.InvalidField, f.SetBalanceMode(ctx, "auto"))
	brokertest.RequireReason(t, reason.NodeNotFound, f.ShrinkCluster(ctx, "n9"))
	f.alive = func(id string) bool { return id != "n2" }
	brokertest.RequireReason(t, reason.WrongNodeState, f.ShrinkCluster(ctx, "n2"))
	require.Equal(t, fsm.Scaling{AutoShards: true, Balance: fsm.BalanceOn}, f.Meta.View().Scaling())
}
