package admin

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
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

func toShard(number uint32, partitions ...int32) *streamhousev1.MovePartitionsRequest {
	return &streamhousev1.MovePartitionsRequest{Topic: "t", Partitions: partitions, Destination: &streamhousev1.MovePartitionsRequest_Shard{Shard: number}}
}

func toNode(topic, node string) *streamhousev1.MovePartitionsRequest {
	return &streamhousev1.MovePartitionsRequest{Topic: topic, Destination: &streamhousev1.MovePartitionsRequest_NodeId{NodeId: node}}
}

func TestMoveIsRejectedWithItsReason(t *testing.T) {
	drainNode := func(t *testing.T, f *fixture) {
		t.Helper()
		f.Meta.RegisterNode(t, "spare")
		require.NoError(t, errorOf(f.DrainNode(t.Context(), &streamhousev1.DrainNodeRequest{NodeId: "n2"})))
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
		req     *streamhousev1.MovePartitionsRequest
		reason  reason.Reason
		message string
	}{
		{nil, &streamhousev1.MovePartitionsRequest{Topic: "t"}, reason.InvalidField, "destination: must be either a shard or a node"},
		{nil, toNode("none", "n2"), reason.TopicNotFound, `topic "none" does not exist`},
		{nil, toShard(1, 0, 4), reason.PartitionNotFound, `topic "t" has no partition 4`},
		{nil, toShard(1, -1), reason.PartitionNotFound, `topic "t" has no partition -1`},
		{nil, toShard(2), reason.ShardNotFound, "shard 2 does not exist"},
		{addShard, toShard(2), reason.CannotMove, "shard 2 is still starting"},
		{drainShard, toShard(1), reason.CannotMove, "shard 1 is draining"},
		{loseLeader, toShard(1), reason.CannotMove, "the destination, shard 1, has no leader"},
		{loseLeader, toShard(0), reason.CannotMove, "the source, shard 1, has no leader"},
		{nil, toNode("t", "n9"), reason.NodeNotFound, `node "n9" is not a member of the cluster`},
		{nil, toNode("t", "n3"), reason.CannotMove, "node n3 leads no active shard"},
		{drainShard, toNode("t", "n2"), reason.CannotMove, "node n2 leads no active shard"},
		{drainNode, toNode("t", "n2"), reason.CannotMove, "node n2 is being drained"},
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
		err,
		errorOf(f.CancelMove(ctx, &streamhousev1.CancelMoveRequest{Id: 1})),
		errorOf(f.PinPartitions(ctx, &streamhousev1.PinPartitionsRequest{Topic: "t", Pinned: true})),
		errorOf(f.SetShardCount(ctx, &streamhousev1.SetShardCountRequest{Shards: 0, Auto: true})),
		errorOf(f.ShrinkCluster(ctx, &streamhousev1.ShrinkClusterRequest{NodeId: ""})),
		errorOf(f.SetBalanceMode(ctx, &streamhousev1.SetBalanceModeRequest{Mode: "on"})),
	} {
		brokertest.RequireReason(t, reason.FeatureLevelTooLow, err)
	}
	require.Equal(t, before.Index(), f.Meta.State.View().Index())
}

func TestLargeMoveIsSplit(t *testing.T) {
	f := newScalingFixture(t, 2*fsm.MaxMovePartitions+2)
	res, err := f.MovePartitions(t.Context(), toNode("t", "n2"))
	require.NoError(t, err)
	moves := res.Moves
	require.Len(t, moves, 2)
	require.Len(t, moves[0].Partitions[0].Partitions, fsm.MaxMovePartitions)
	require.Equal(t, []*streamhousev1.PartitionSet{{Topic: "t", Partitions: []int32{2 * fsm.MaxMovePartitions}}}, moves[1].Partitions)

	listed, err := f.ListMoves(t.Context(), &streamhousev1.ListMovesRequest{})
	require.NoError(t, err)
	slices.Reverse(listed.Moves)
	for i, mv := range listed.Moves {
		require.Equal(t, []any{moves[i].Id, moves[i].Partitions, uint32(0), uint32(1), "open"}, []any{mv.Id, mv.Partitions, mv.FromShard, mv.ToShard, mv.State})
	}
	require.Len(t, listed.Moves, 2)
}

func TestMoveOfAMovingPartitionStartsNothing(t *testing.T) {
	f := newScalingFixture(t, 4)
	res, err := f.MovePartitions(t.Context(), toShard(1, 1, 3))
	require.NoError(t, err)
	require.Empty(t, res.Moves, "the partitions are already there")
	_, err = f.MovePartitions(t.Context(), toShard(1, 2, 2))
	require.NoError(t, err)

	for _, req := range []*streamhousev1.MovePartitionsRequest{toShard(1), toShard(0), toNode("t", "n1")} {
		_, err = f.MovePartitions(t.Context(), req)
		require.EqualError(t, err, "partition 2 of topic t is already moving to shard 1 in move 1")
	}
	require.EqualValues(t, 1, f.Meta.View().LastMoveID())
	require.NoError(t, errorOf(f.CancelMove(t.Context(), &streamhousev1.CancelMoveRequest{Id: 1})))
	require.NoError(t, errorOf(f.CancelMove(t.Context(), &streamhousev1.CancelMoveRequest{Id: 1})), "a retry succeeds")
	brokertest.RequireReason(t, reason.CannotMove, errorOf(f.CancelMove(t.Context(), &streamhousev1.CancelMoveRequest{Id: 2})))
}

func TestScalingSettings(t *testing.T) {
	f, ctx := newScalingFixture(t, 1), t.Context()
	require.NoError(t, errorOf(f.SetShardCount(ctx, &streamhousev1.SetShardCountRequest{Shards: 5})))
	require.NoError(t, errorOf(f.SetBalanceMode(ctx, &streamhousev1.SetBalanceModeRequest{Mode: "on"})))
	require.Equal(t, fsm.Scaling{ShardTarget: 5, Balance: fsm.BalanceOn}, f.Meta.View().Scaling())
	require.NoError(t, errorOf(f.SetShardCount(ctx, &streamhousev1.SetShardCountRequest{Shards: 0, Auto: true})))
	require.NoError(t, errorOf(f.ShrinkCluster(ctx, &streamhousev1.ShrinkClusterRequest{NodeId: "n2"})))
	require.Equal(t, fsm.Scaling{AutoShards: true, Balance: fsm.BalanceOn, ShrinkTo: "n2"}, f.Meta.View().Scaling())
	require.NoError(t, errorOf(f.ShrinkCluster(ctx, &streamhousev1.ShrinkClusterRequest{NodeId: ""})))

	brokertest.RequireReason(t, reason.InvalidField, errorOf(f.SetShardCount(ctx, &streamhousev1.SetShardCountRequest{Shards: 0})))
	brokertest.RequireReason(t, reason.InvalidField, errorOf(f.SetShardCount(ctx, &streamhousev1.SetShardCountRequest{Shards: 3, Auto: true})))
	brokertest.RequireReason(t, reason.CannotPlaceReplicas, errorOf(f.SetShardCount(ctx, &streamhousev1.SetShardCountRequest{Shards: 500})))
	brokertest.RequireReason(t, reason.InvalidField, errorOf(f.SetBalanceMode(ctx, &streamhousev1.SetBalanceModeRequest{Mode: "auto"})))
	brokertest.RequireReason(t, reason.NodeNotFound, errorOf(f.ShrinkCluster(ctx, &streamhousev1.ShrinkClusterRequest{NodeId: "n9"})))
	f.alive = func(id string) bool { return id != "n2" }
	brokertest.RequireReason(t, reason.WrongNodeState, errorOf(f.ShrinkCluster(ctx, &streamhousev1.ShrinkClusterRequest{NodeId: "n2"})))
	require.Equal(t, fsm.Scaling{AutoShards: true, Balance: fsm.BalanceOn}, f.Meta.View().Scaling())
}
