package controller

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// bootScalable returns a converged cluster of the nodes n1 to nN at the current feature level.
func bootScalable(t *testing.T, shards uint32, nodes int) *sim {
	t.Helper()
	s := newSim(t, shards)
	s.level = fsm.FeatureLevel
	s.growTo(nodes)
	s.converge()
	return s
}

func (s *sim) growTo(nodes int) {
	s.t.Helper()
	for i := len(s.view().Nodes()); i < nodes; i++ {
		s.join(fmt.Sprint("n", i+1))
	}
}

func (s *sim) scale(c *metav1.SetScaling) {
	s.t.Helper()
	s.apply(&metav1.Command{Command: &metav1.Command_SetScaling{SetScaling: c}})
}

func (s *sim) setShardTarget(shards uint32) {
	s.t.Helper()
	require.NoError(s.t, s.view().CheckShardCount(shards))
	s.scale(&metav1.SetScaling{ShardTarget: &shards})
}

func (s *sim) addTopic(name string, partitions uint32) {
	s.t.Helper()
	s.apply(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: name, Uuid: fmt.Appendf(nil, "%16s", name), Partitions: partitions,
	}}})
}

// requireEven checks that each of the keys has a count, and that the counts differ by at most 1.
func requireEven[K comparable](t *testing.T, counts map[K]int, keys int) {
	t.Helper()
	values := slices.Collect(maps.Values(counts))
	require.Len(t, values, keys, "%v", counts)
	require.LessOrEqual(t, slices.Max(values)-slices.Min(values), 1, "%v", counts)
}

func (s *sim) slotCounts() map[uint32]int { return newPlanner(s.view(), s.observe()).slotCounts() }

func stepsWith(steps []string, text string) []string {
	return slices.DeleteFunc(slices.Clone(steps), func(step string) bool { return !strings.Contains(step, text) })
}

func TestEachNodeBringsTwoShards(t *testing.T) {
	s := bootScalable(t, 6, 3)
	s.scale(&metav1.SetScaling{AutoShards: new(true), Balance: fsm.BalanceOn})
	s.aliveFor = growthDelay - time.Second
	s.growTo(9)
	require.Empty(t, stepsWith(s.converge(), "add shard"), "the nodes have only just joined")

	s.aliveFor = growthDelay
	s.kill("n9")
	require.Empty(t, stepsWith(s.converge(), "add shard"), "a node is down")

	clear(s.down)
	for s.step() {
		require.LessOrEqual(t, len(s.view().ShardsIn(fsm.ShardStarting)), 1)
		require.LessOrEqual(t, len(s.view().OpenMoves()), 1)
		for _, number := range s.view().ShardsIn(fsm.ShardActive) {
			require.GreaterOrEqual(t, len(s.voters(GroupID(number))), 3)
		}
	}
	s.converge()
	require.Len(t, s.view().ShardsIn(fsm.ShardActive), 18)
	s.requireReplicated(3)
	requireEven(t, s.leaderCounts(), 9)
	requireEven(t, s.replicas(), 9)
	requireEven(t, s.slotCounts(), 18)
}

func TestShardsAreAddedOnlyIfEnabled(t *testing.T) {
	s := bootScalable(t, 6, 3)
	s.growTo(6)
	s.converge()
	require.Len(t, s.view().ShardNumbers(), 6)

	s.aliveFor = 0
	s.setShardTarget(8)
	s.converge()
	require.Len(t, s.view().ShardsIn(fsm.ShardActive), 8, "a request does not wait for the nodes to settle")
	require.Empty(t, s.view().SlotsOf(7), "the balancer only plans")

	old := newSim(t, 2)
	old.state, old.index = fsm.New(), 0
	old.apply(&metav1.Command{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{
		ClusterId: "C", ClusterName: "c", Shards: 2, Scaling: &metav1.SetScaling{AutoShards: new(true)},
	}}})
	old.level = fsm.FeatureLevelMoves - 1
	old.growTo(3)
	old.converge()
	require.Len(t, old.view().ShardNumbers(), 2, "the feature level is too low")
}

func TestSixNodesBecomeThree(t *testing.T) {
	s := bootScalable(t, 12, 6)
	s.scale(&metav1.SetScaling{AutoShards: new(true), Balance: fsm.BalanceOn})
	s.addTopic("wide", 24)
	for i := range 12 {
		s.addTopic(fmt.Sprint("narrow", i), 1)
	}
	for _, node := range []string{"n4", "n5", "n6"} {
		s.setState(node, decommissioning)
	}
	s.converge()
	require.Equal(t, map[string]int{"n1": 4, "n2": 4, "n3": 4}, s.leaderCounts(), "shards are never removed automatically")

	s.setShardTarget(6)
	s.converge()
	require.Equal(t, []uint32{0, 1, 2, 3, 4, 5}, s.view().ShardNumbers())
	require.Equal(t, map[string]int{"n1": 2, "n2": 2, "n3": 2}, s.leaderCounts())
	requireEven(t, s.slotCounts(), 6)
	topic, _ := s.view().Topic("wide")
	ofTopic := make(map[uint32]int)
	for _, id := range topic.PartitionIDs {
		p, _ := s.view().Partition(id)
		ofTopic[p.Shard]++
		require.InDelta(t, 6, s.view().ShardPartitions(p.Shard), 1)
	}
	requireEven(t, ofTopic, 6)
	for _, mv := range s.view().ClosedMoves() {
		require.Less(t, mv.To, uint32(6), "nothing moves twice")
	}

	s.setShardTarget(7)
	s.converge()
	require.Equal(t, []uint32{0, 1, 2, 3, 4, 5, 12}, s.view().ShardNumbers(), "a retired shard is never recreated")
}

func TestDrainLimitsItsMoves(t *testing.T) {
	s := bootScalable(t, 8, 3)
	s.addTopic("t", 64)
	s.movesHang = true
	s.setShardTarget(5)
	s.converge()
	require.Len(t, s.view().OpenMoves(), maxDrainMoves)

	s = bootScalable(t, 2, 3)
	for i := range 3 {
		s.addTopic(fmt.Sprint("t", i), 700)
	}
	s.setShardTarget(1)
	require.Equal(t, []string{
		"move 1000 partitions and 0 slots from shard 1 to shard 0", "move 0 partitions and 32 slots from shard 1 to shard 0",
		"move 50 partitions and 0 slots from shard 1 to shard 0",
	}, stepsWith(s.converge(), "slots"))
}

func TestStuckMovesAreCanceledAndRetriedWithBackoff(t *testing.T) {
	s := bootScalable(t, 2, 3)
	s.movesHang = true
	s.setShardTarget(1)
	s.converge()
	for id := uint64(1); id <= 3; id++ {
		s.moveAge[id] = moveTimeout
		require.Empty(t, s.converge())
		s.moveAge[id]++
		require.Equal(t, []string{fmt.Sprint("cancel move ", id)}, s.converge())
		s.moveAge[id] = minMoveBackoff<<(id-1) - 1
		require.Empty(t, s.converge())
		s.moveAge[id]++
		require.Len(t, s.converge(), 1)
	}

	s.setShardTarget(2)
	require.Equal(t, []string{"activate shard 1"}, s.converge(), "a draining shard is reused")
}

func TestDrainAvoidsADestinationThatFailed(t *testing.T) {
	s := bootScalable(t, 3, 3)
	s.movesHang = true
	s.setShardTarget(2)
	s.converge()
	open := s.view().OpenMoves()
	require.Len(t, open, 2)
	s.moveAge[open[0].ID] = moveTimeout + 1
	s.converge()
	s.movesHang = false
	s.moveAge[open[0].ID] = maxMoveBackoff
	s.converge()
	require.Equal(t, fsm.ShardRetired, s.view().ShardState(2))
	require.Len(t, s.view().SlotsOf(open[1].To), 21+21, "the other shard gets all slots of the drained one")
}

func TestSlotsAvoidADestinationThatFailed(t *testing.T) {
	s := bootScalable(t, 2, 3)
	s.scale(&metav1.SetScaling{Balance: fsm.BalanceOn})
	s.movesHang = true
	s.setShardTarget(4)
	s.converge()
	failed := s.view().OpenMoves()[0]
	s.moveAge[failed.ID] = moveTimeout + 1
	s.converge()
	s.moveAge[failed.ID] = maxMoveBackoff
	s.converge()
	require.Len(t, s.view().OpenMoves(), 1)
	next := s.view().OpenMoves()[0]
	require.NotEqual(t, failed.ID, next.ID)
	require.NotEqual(t, failed.To, next.To)
}

func TestStartingShardWaitsForItsVoters(t *testing.T) {
	s := bootScalable(t, 6, 3)
	s.frozen["n3"] = true
	s.setShardTarget(8)
	s.converge()
	require.Equal(t, fsm.ShardStarting, s.view().ShardState(6))
	require.Len(t, s.view().ShardNumbers(), 7)

	s.growTo(4)
	s.converge()
	require.Positive(t, s.replicas()["n4"], "an unsettled shard must not keep the others from using a new node")

	s.setShardTarget(6)
	s.converge()
	require.Equal(t, []uint32{0, 1, 2, 3, 4, 5}, s.view().ShardNumbers())
}

func TestStartingShardThatLosesItsOnlyVoterIsReplaced(t *testing.T) {
	s := bootScalable(t, 6, 3)
	s.setShardTarget(7)
	var shard *fsm.Shard
	for shard == nil || len(shard.Replicas) < fsm.ReplicationFactor {
		require.True(t, s.step())
		shard, _ = s.view().Shard(6)
	}
	require.Len(t, s.voters(6), 1)
	s.apply(&metav1.Command{Command: &metav1.Command_NoteReplica{NoteReplica: &metav1.NoteReplica{
		Shard: 6, ReplicaId: s.groups[6].Leader, State: metav1.ReplicaState_REPLICA_STATE_LOST,
	}}})
	s.converge()
	require.Equal(t, []uint32{0, 1, 2, 3, 4, 5, 7}, s.view().ShardsIn(fsm.ShardActive))
	require.Equal(t, fsm.ShardRetired, s.view().ShardState(6))
}

func TestLeadershipPassesThroughOtherNodes(t *testing.T) {
	hop := func(id GroupID, from, to string) *Transfer {
		return &Transfer{Group: id, Leader: from + "/r", To: to + "/r"}
	}
	ab, ba, bc := hop(0, "a", "b"), hop(1, "b", "a"), hop(2, "b", "c")
	transfers := map[string][]*Transfer{"a": {ab}, "b": {ba, bc}}
	require.Nil(t, transferChain("a", transfers, map[string]int{"a": 3, "b": 2, "c": 2}))
	require.Same(t, bc, transferChain("a", transfers, map[string]int{"a": 3, "b": 2, "c": 1}))
	require.Same(t, ab, bc.Then)
	require.Nil(t, ab.Then)
}

func TestChainOfTransfersStopsAtTheFirstFailure(t *testing.T) {
	for _, lagging := range []bool{false, true} {
		s := bootScalable(t, 6, 3)
		hop := func(id GroupID, to string) *Transfer {
			g := s.groups[id]
			i := slices.IndexFunc(g.Servers, func(srv Server) bool { return fsm.NodeOf(srv.ReplicaID) == to })
			return &Transfer{Group: id, Leader: g.Leader, To: g.Servers[i].ReplicaID, ForBalance: true}
		}
		s.groups[0].Leader, s.groups[1].Leader = hop(0, "n2").To, hop(1, "n1").To
		first := hop(0, "n3")
		first.Then = hop(1, "n2")
		s.frozen["n3"] = lagging
		f := newFakeCluster(s)
		New(Config{NodeID: "n1", Metadata: f, Gossip: f, Peers: f}).executeAll(t.Context(), []Action{first})
		require.Equal(t, !lagging, s.groups[0].Leader == first.To)
		require.Equal(t, !lagging, s.groups[1].Leader == first.Then.To)
	}
}

func TestHalfOfASwapIsNotUndone(t *testing.T) {
	s := bootScalable(t, 6, 3)
	g := s.groups[0]
	g.Leader, g.LedFor = g.Servers[1].ReplicaID, 0
	require.Empty(t, s.converge())
	g.LedFor = swapGrace
	require.Len(t, s.converge(), 1)
	requireEven(t, s.leaderCounts(), 3)
}

func TestShrinkToOneNode(t *testing.T) {
	for _, tc := range []struct {
		nodes        int
		target, dead string
	}{{2, "n2", ""}, {3, "n2", ""}, {3, "n1", "n2"}, {7, "n7", ""}} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			s := bootScalable(t, 4, tc.nodes)
			if tc.dead != "" {
				s.kill(tc.dead)
			}
			require.NoError(t, s.view().CheckShrink(tc.target))
			s.scale(&metav1.SetScaling{ShrinkTo: &tc.target})
			for s.step() {
				if tc.nodes > 2 {
					s.requireSafeShrink(tc.target)
				}
			}
			s.converge()
			require.Len(t, s.view().Nodes(), 1)
			require.Empty(t, s.view().Scaling().ShrinkTo)
			require.Len(t, s.groups[Metadata].Servers, 1)
			require.Equal(t, map[string]int{tc.target: 4}, s.leaderCounts())
			s.requireReplicated(1)

			s.join("m1")
			s.join("m2")
			s.converge()
			s.requireReplicated(3)
			require.Len(t, s.voters(Metadata), 3)
		})
	}
}

// requireSafeShrink checks the order of a shrink's steps.
func (s *sim) requireSafeShrink(target string) {
	s.t.Helper()
	withTwo, reduced := 0, 0
	for id, g := range s.groups {
		switch len(g.voters()) {
		case 1:
			reduced++
		case 2:
			withTwo++
		}
		if sh, ok := s.view().Shard(uint32(id)); ok {
			for _, v := range g.voters() {
				_, desired := sh.Replica(v.ReplicaID)
				require.True(s.t, desired, "%s would not restart", v.ReplicaID)
			}
		}
	}
	require.LessOrEqual(s.t, withTwo, 1, "the groups are reduced one after another")
	if withTwo+reduced > 0 {
		require.Len(s.t, s.leaderCounts(), 1)
		require.Equal(s.t, target, fsm.NodeOf(s.groups[Metadata].Leader))
	}
	if len(s.voters(Metadata)) < 3 {
		s.requireReplicated(1)
	}
}

func TestCanceledShrinkRestoresTheReplicas(t *testing.T) {
	for steps := range 9 {
		s := bootScalable(t, 2, 3)
		s.scale(&metav1.SetScaling{ShrinkTo: new("n2")})
		for range steps {
			s.step()
		}
		s.scale(&metav1.SetScaling{ShrinkTo: new("")})
		s.converge()
		s.requireReplicated(3)
		require.Len(t, s.voters(Metadata), 3, "canceled after %d steps", steps)
	}
}

// A cancellation races with the controller's decision to decommission the other nodes. Only the first of the two commands
// succeeds.
func TestShrinkIsEitherCanceledOrFinished(t *testing.T) {
	cancel := &metav1.Command{Command: &metav1.Command_SetScaling{SetScaling: &metav1.SetScaling{ShrinkTo: new("")}}}
	for _, cancelFirst := range []bool{true, false} {
		s := bootScalable(t, 2, 3)
		s.scale(&metav1.SetScaling{ShrinkTo: new("n2")})
		var decommission *metav1.Command
		for decommission == nil {
			if p, ok := append(newPlanner(s.view(), s.observe()).plan(), nil)[0].(*Propose); ok && p.Command.GetSetNodeState() != nil {
				decommission = p.Command
			} else {
				require.Less(t, len(s.steps), 100)
				s.step()
			}
		}
		first, second, message := decommission, cancel, "the other nodes are already being decommissioned"
		if cancelFirst {
			first, second, message = cancel, decommission, "the shrink was canceled"
		}
		s.apply(first)
		res, err := s.state.Apply(s.index+1, second)
		require.NoError(t, err)
		require.Contains(t, res.GetRejection().GetMessage(), message)
	}
}

func TestScalingChecks(t *testing.T) {
	rejected := func(err error, want reason.Reason, message string) {
		t.Helper()
		require.ErrorContains(t, err, message)
		require.Equal(t, want, reason.Of(err).Reason)
	}
	old := boot(t, 1, "n1")
	rejected(old.view().CheckShardCount(2), reason.FeatureLevelTooLow, "feature level")
	rejected(old.view().CheckShrink("n1"), reason.FeatureLevelTooLow, "feature level")

	s := newSim(t, 2)
	s.level = fsm.FeatureLevelMoves // Apply accepts the conflicting commands below only at this level.
	s.growTo(6)
	s.converge()
	require.NoError(t, s.view().CheckShardCount(64))
	rejected(s.view().CheckShardCount(65), reason.CannotPlaceReplicas, "allows 64 shards on 6 active nodes")
	rejected(s.view().CheckShardCount(0), reason.InvalidField, "got 0")
	rejected(s.view().CheckShrink("n9"), reason.NodeNotFound, "n9")
	s.setState("n6", draining)
	rejected(s.view().CheckShrink("n6"), reason.CannotPlaceReplicas, "being drained")
	s.setShardTarget(1)
	rejected(s.view().CheckShrink("n1"), reason.CannotPlaceReplicas, "being added or retired")
	s.scale(&metav1.SetScaling{ShrinkTo: new("n1")})
	rejected(s.view().CheckShrink("n2"), reason.CannotPlaceReplicas, "already shrinking to node n1")
	rejected(s.view().CheckShardCount(3), reason.CannotPlaceReplicas, "shrinking to node n1")
	rejected(s.view().CheckDrain("n1", func(string) bool { return true }), reason.CannotPlaceReplicas, "shrinking to node n1")
	s.setState("n1", draining)
	s.step()
	require.Empty(t, s.view().Scaling().ShrinkTo, "the target is leaving")

	large := newSim(t, 33)
	large.level = fsm.FeatureLevel
	large.growTo(4)
	large.step()
	rejected(large.view().CheckShrink("n1"), reason.CannotPlaceReplicas, "33 replicas")
	require.NoError(t, large.view().CheckShardCount(33))
}
