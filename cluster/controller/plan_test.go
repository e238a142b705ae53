package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	draining        = metav1.NodeState_NODE_STATE_DRAINING
	decommissioning = metav1.NodeState_NODE_STATE_DECOMMISSIONING
	active          = metav1.NodeState_NODE_STATE_ACTIVE
)

func TestBootstrap(t *testing.T) {
	for _, tc := range []struct {
		nodes    []string
		voters   []string
		replicas int
		leads    map[string]int
	}{
		{[]string{"n1"}, []string{"n1"}, 1, map[string]int{"n1": 6}},
		{[]string{"n1", "n2"}, []string{"n1"}, 2, map[string]int{"n1": 3, "n2": 3}},
		{[]string{"n1", "n2", "n3"}, []string{"n1", "n2", "n3"}, 3, map[string]int{"n1": 2, "n2": 2, "n3": 2}},
		{[]string{"n1", "n2", "n3", "n4", "n5", "n6"}, []string{"n1", "n2", "n3", "n4", "n5"}, 3, nil},
	} {
		t.Run(fmt.Sprint(len(tc.nodes)), func(t *testing.T) {
			s := boot(t, 6, tc.nodes...)
			require.Len(t, s.view().Shards(), 6)
			s.requireReplicated(tc.replicas)
			require.Equal(t, tc.voters, s.voters(Metadata))
			require.Equal(t, len(tc.nodes)-len(tc.voters), s.nonVoters())
			replicas, leads := s.replicas(), s.leaderCounts()
			for _, n := range tc.nodes {
				require.InDelta(t, 6*tc.replicas/len(tc.nodes), replicas[n], 1)
			}
			if tc.leads != nil {
				require.Equal(t, tc.leads, leads)
			}
			require.Empty(t, s.converge(), "nothing more to do")
		})
	}
}

func TestFirstSteps(t *testing.T) {
	s := newSim(t, 2)
	require.Empty(t, newPlanner(fsm.New().View(), &Observation{}).plan(), "no cluster yet")
	require.Empty(t, newPlanner(s.view(), s.observe()).plan(), "no node yet")
	s.join("n1")
	s.join("n2")
	s.step()
	require.Equal(t, []string{
		"metadata: add n2/meta1", "create shard 0 on n1/r001", "create shard 1 on n2/r002",
	}, s.steps)
	s.steps = nil
	s.step()
	require.Equal(t, []string{"place shard 0 on n1/r001 n2/r003", "place shard 1 on n2/r002 n1/r004"}, s.steps)
	s.steps = nil
	s.step()
	require.Equal(t, []string{"shard 0: add n2/r003", "shard 1: add n1/r004"}, s.steps)
	s.steps = nil
	s.step()
	require.Equal(t, []string{"shard 0: promote n2/r003", "shard 1: promote n1/r004"}, s.steps)
	require.Empty(t, s.converge())
}

func TestGrowth(t *testing.T) {
	s := boot(t, 6, "n1")
	s.join("n2")
	s.join("n3")
	s.converge()
	s.requireReplicated(3)
	require.Equal(t, []string{"n1", "n2", "n3"}, s.voters(Metadata))
	require.Equal(t, map[string]int{"n1": 2, "n2": 2, "n3": 2}, s.leaderCounts())

	s.join("n4")
	s.converge()
	s.requireReplicated(3)
	require.Equal(t, []string{"n1", "n2", "n3"}, s.voters(Metadata))
	require.Equal(t, 1, s.nonVoters())
	replicas, leads := s.replicas(), s.leaderCounts()
	for n, c := range replicas {
		require.InDelta(t, 4.5, c, 1, n)
	}
	require.Len(t, replicas, 4)
	for n, c := range leads {
		require.InDelta(t, 1.5, c, 1, n)
	}
	s.join("n5")
	s.converge()
	require.Len(t, s.voters(Metadata), 5)
}

// If the initial replica's node is gone, nothing has been written, so another node can bootstrap the shard.
func TestInitialReplicaIsReplaced(t *testing.T) {
	for name, loseNode := range map[string]func(s *sim){
		"dead":            func(s *sim) { s.down["n2"] = initialReplicaTimeout },
		"new incarnation": func(s *sim) { s.join("n2"); s.frozen["n2"] = true; s.setState("n2", draining) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSim(t, 2)
			s.join("n1")
			s.join("n2")
			s.frozen["n2"] = true
			s.step()
			sh, _ := s.view().Shard(1)
			require.Equal(t, "n2/r002", sh.Initial)
			s.steps = nil
			s.step()
			require.NotContains(t, s.steps, "create shard 1 on n1/r003")
			loseNode(s)
			s.converge()
			sh, _ = s.view().Shard(1)
			require.Empty(t, sh.Initial)
			require.Contains(t, s.voters(1), "n1")
		})
	}
}

func TestLostReplica(t *testing.T) {
	s := boot(t, 1, "n1", "n2", "n3")
	s.join("n2") // n2 rejoins with an empty data directory.
	steps := s.converge()
	require.Equal(t, []string{
		"metadata: add n2/meta2", "place shard 0 on n1/r001 n2/r002 n3/r003 n2/r004",
		"metadata: remove n2/meta1", "shard 0: add n2/r004",
		"metadata: promote n2/meta2", "shard 0: remove n2/r002", "shard 0: promote n2/r004",
		"place shard 0 on n1/r001 n3/r003 n2/r004",
	}, steps, "no group may have a fourth voter, which would increase the quorum size")
	s.requireReplicated(3)
	require.Equal(t, []string{"n1", "n2", "n3"}, s.voters(Metadata))
}

// Nodes lose their data directories one after another, and the cluster is repaired before each further loss.
func TestConsecutiveDiskLosses(t *testing.T) {
	s := boot(t, 6, "n1", "n2", "n3")
	for _, n := range []string{"n2", "n3", "n1"} {
		s.join(n)
		s.converge()
		s.requireReplicated(3)
		require.Len(t, s.voters(Metadata), 3)
		require.Zero(t, s.nonVoters())
	}
}

// A lost replica that never became a voter is removed immediately.
func TestLostNonVoterIsRemoved(t *testing.T) {
	s := boot(t, 1, "n1", "n2", "n3")
	s.join("n4")
	s.frozen["n4"] = true
	s.converge()
	require.Empty(t, s.steps[min(1, len(s.steps)):], "a single shard is not moved for balance")
	sh, _ := s.view().Shard(0)
	desired := append([]*metav1.Replica{{ReplicaId: "n4/x", NodeId: "n4"}}, sh.Replicas...)
	s.apply(&metav1.Command{Command: &metav1.Command_SetShardReplicas{
		SetShardReplicas: &metav1.SetShardReplicas{Shard: 0, Replicas: desired, Version: sh.Version},
	}})
	s.join("n4")
	steps := s.converge()
	require.Contains(t, steps, "place shard 0 on n1/r001 n2/r002 n3/r003")
	s.requireReplicated(3)
}

func TestDeadNode(t *testing.T) {
	for _, tc := range []struct {
		name    string
		nodes   []string
		downFor time.Duration
		replace bool
	}{
		{"briefly down, with a spare", []string{"n1", "n2", "n3", "n4"}, 9 * time.Minute, false},
		{"long down, with a spare", []string{"n1", "n2", "n3", "n4"}, 10 * time.Minute, true},
		{"long down, without a spare", []string{"n1", "n2", "n3"}, time.Hour, false},
		{"one of two nodes long down", []string{"n1", "n2"}, time.Hour, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := boot(t, 6, tc.nodes...)
			before := s.replicas()
			s.kill("n2")
			s.converge()
			require.Equal(t, s.replicas(), before, "nothing moves immediately")
			s.down["n2"] = tc.downFor
			s.converge()
			after := s.replicas()
			if !tc.replace {
				require.Equal(t, before, after)
				return
			}
			s.requireReplicated(3)
			require.Zero(t, after["n2"])
			require.Equal(t, []string{"n1", "n3", "n4"}, s.voters(Metadata))

			delete(s.down, "n2") // The node returns as a spare and receives its share of replicas.
			s.converge()
			s.requireReplicated(3)
			require.InDelta(t, 4.5, s.replicas()["n2"], 1)
			require.Len(t, s.voters(Metadata), 3)
		})
	}
}

// When a spare node takes over a dead node's vote, the number of voters stays the same. More voters would need a larger
// quorum.
func TestReplacingDeadVoterKeepsVoterCount(t *testing.T) {
	s := boot(t, 1, "n1", "n2", "n3", "n4", "n5", "n6")
	require.Len(t, s.voters(Metadata), 5)
	for _, n := range s.voters(Metadata)[3:] {
		s.down[n] = 10 * time.Minute
	}
	s.converge()
	require.Len(t, s.voters(Metadata), 5)
	live := 0
	for _, n := range s.voters(Metadata) {
		if _, down := s.down[n]; !down {
			live++
		}
	}
	require.Equal(t, 4, live)
}

func TestDecommissionWithDeadSpare(t *testing.T) {
	s := boot(t, 1, "n1", "n2", "n3", "n4", "n5", "n6")
	voters := s.voters(Metadata)
	for _, n := range s.view().Nodes() {
		if !slices.Contains(voters, n.ID) {
			s.kill(n.ID)
		}
	}
	s.setState(voters[4], decommissioning)
	s.converge()
	require.Equal(t, voters, s.voters(Metadata), "the spare may come back")
	for n := range s.down {
		s.down[n] = 10 * time.Minute
	}
	require.Contains(t, s.converge(), "remove node "+voters[4])
	require.Equal(t, voters[:4], s.voters(Metadata))
}

// A transfer from a draining leader names fallback targets, because the first target may be lagging.
func TestTransferHasFallbackTargets(t *testing.T) {
	s := boot(t, 1, "n1", "n2", "n3")
	s.setState(fsm.NodeOf(s.groups[0].Leader), draining)
	i := slices.IndexFunc(newPlanner(s.view(), s.observe()).plan(), func(a Action) bool { t, ok := a.(*Transfer); return ok && t.Group == 0 && len(t.Fallbacks) == 1 })
	require.GreaterOrEqual(t, i, 0)
}

// If a dead node returns during its replacement, the shard has a surplus replica, which is removed.
func TestDeadNodeReturnsDuringReplacement(t *testing.T) {
	s := boot(t, 1, "n1", "n2", "n3", "n4")
	dead := s.voters(0)[1]
	s.down[dead] = 10 * time.Minute
	for range 100 {
		if len(s.voters(0)) == 4 {
			break
		}
		s.step()
	}
	require.Len(t, s.voters(0), 4)
	delete(s.down, dead)
	s.converge()
	s.requireReplicated(3)
}

func TestDrain(t *testing.T) {
	s := boot(t, 6, "n1", "n2", "n3", "n4")
	s.setState("n1", draining)
	s.converge()
	s.requireReplicated(3)
	replicas, leads := s.replicas(), s.leaderCounts()
	require.Zero(t, replicas["n1"])
	require.Zero(t, leads["n1"])
	require.Equal(t, []string{"n2", "n3", "n4"}, s.voters(Metadata))
	require.Equal(t, 1, s.nonVoters(), "a drained node keeps a metadata replica")
	_, ok := s.view().Node("n1")
	require.True(t, ok)

	s.setState("n1", active)
	s.converge()
	s.requireReplicated(3)
	require.InDelta(t, 4.5, s.replicas()["n1"], 1)
}

// A node does not restart a replica that is no longer desired, so the Raft group must not depend on one.
func TestReplicaLeavesTheRaftGroupFirst(t *testing.T) {
	for name, start := range map[string]func(s *sim){
		"drain":        func(s *sim) { s.setState("n2", draining) },
		"decommission": func(s *sim) { s.setState("n2", decommissioning) },
		"replacement":  func(s *sim) { s.down["n2"] = time.Hour },
		"new zone":     func(s *sim) { s.join("n5:c") },
	} {
		t.Run(name, func(t *testing.T) {
			s := boot(t, 1, "n1:a", "n2:a", "n3:b")
			s.join("n4:a")
			s.converge()
			old := replicaOn(s, 0, "n2")
			start(s)
			steps := slices.DeleteFunc(s.converge(), func(step string) bool { return !strings.Contains(step, "shard 0") })
			require.Len(t, steps, 5, "the removed replica must not be added again")
			require.Equal(t, "shard 0: remove "+old, steps[3])
			require.NotContains(t, steps[4], old)
			s.requireReplicated(3)
		})
	}
}

// A restarted leader replays older configurations, which may lack a voter.
func TestOutdatedConfigurationUnlistsNoReplica(t *testing.T) {
	s := boot(t, 1, "n1", "n2", "n3")
	s.join("n4")
	s.setState("n2", draining)
	old := replicaOn(s, 0, "n2")
	for i := 0; replicaOn(s, 0, "n2") != ""; i++ {
		require.Less(t, i, 100)
		s.step()
	}
	s.groups[0].Outdated = true
	s.converge()
	sh, _ := s.view().Shard(0)
	_, listed := sh.Replica(old)
	require.True(t, listed)
	s.groups[0].Outdated = false
	s.converge()
	s.requireReplicated(3)
}

// Leadership moves off a draining node before any of its replicas is removed.
func TestDrainMovesLeadersFirst(t *testing.T) {
	s := boot(t, 3, "n1", "n2", "n3", "n4")
	s.frozen["n4"] = true
	require.NotZero(t, s.leaderCounts()["n1"])
	s.setState("n1", draining)
	for range 4 {
		s.step()
	}
	require.Zero(t, s.leaderCounts()["n1"])
}

func TestDecommission(t *testing.T) {
	for name, dead := range map[string]bool{"alive": false, "dead": true} {
		t.Run(name, func(t *testing.T) {
			s := boot(t, 6, "n1", "n2", "n3", "n4")
			if dead {
				s.down["n1"] = time.Minute
				s.converge()
			}
			s.setState("n1", decommissioning)
			steps := s.converge()
			require.Contains(t, steps, "remove node n1")
			_, ok := s.view().Node("n1")
			require.False(t, ok)
			s.requireReplicated(3)
			require.Equal(t, []string{"n2", "n3", "n4"}, s.voters(Metadata))
			require.Zero(t, s.nonVoters())
			require.NotContains(t, s.replicas(), "n1")
		})
	}
}

// A removed node applies its own removal before it is dropped from the metadata group.
func TestRemovedNodeAppliesItsRemoval(t *testing.T) {
	s := boot(t, 1, "n1", "n2", "n3", "n4")
	s.setState("n4", decommissioning)
	for range 100 {
		if _, ok := s.view().Node("n4"); !ok {
			break
		}
		s.step()
	}
	s.frozen["n4"] = true
	s.converge()
	_, ok := s.groups[Metadata].server("n4/meta1")
	require.True(t, ok, "n4 has not applied its removal yet")
	clear(s.frozen)
	s.converge()
	_, ok = s.groups[Metadata].server("n4/meta1")
	require.False(t, ok)
}

// Without a spare node, a draining node keeps its replicas.
func TestDrainWithoutSpareKeepsReplicas(t *testing.T) {
	s := boot(t, 6, "n1", "n2", "n3")
	s.setState("n1", draining)
	s.converge()
	s.requireReplicated(3)
	require.Len(t, s.voters(Metadata), 3)
	require.Zero(t, s.leaderCounts()["n1"], "leadership still moves away")
}

// A Raft group whose leader does not respond is not changed.
func TestUnresponsiveGroupIsNotChanged(t *testing.T) {
	s := boot(t, 2, "n1", "n2", "n3", "n4")
	s.unresponsive[0], s.unresponsive[Metadata] = true, true
	s.join("n2")
	s.join("n5")
	s.setState("n3", decommissioning)
	for _, step := range s.converge() {
		require.NotContains(t, step, "shard 0")
		require.NotContains(t, step, "metadata")
		require.NotContains(t, step, "remove node")
	}
	clear(s.unresponsive)
	s.converge()
	s.requireReplicated(3)
}

// A voter is removed only if a majority of the remaining voters is alive.
func TestVoterRemovalRequiresLiveMajority(t *testing.T) {
	o := &Observation{Alive: map[string]bool{"a": true, "b": true}, Groups: map[GroupID]*Group{}}
	g := &Group{Leader: "a/1", Servers: []Server{{ReplicaID: "a/1", Voter: true}, {ReplicaID: "b/1", Voter: true}, {ReplicaID: "c/1", Voter: true}, {ReplicaID: "d/1", Voter: true}}}
	alive := func(id string) bool { return o.Alive[fsm.NodeOf(id)] }
	require.True(t, g.majorityWithout("c/1", alive))
	require.False(t, g.majorityWithout("b/1", alive))
	require.False(t, (&Group{Servers: []Server{{ReplicaID: "a/1", Voter: true}}}).majorityWithout("a/1", alive), "the last voter is never removed")
}

func TestZones(t *testing.T) {
	s := boot(t, 6, "n1:a", "n2:a", "n3:b", "n4:b", "n5:c")
	s.converge()
	s.requireReplicated(3)
	for _, sh := range s.view().Shards() {
		zones := make(map[string]bool)
		for _, r := range sh.Replicas {
			n, _ := s.view().Node(r.GetNodeId())
			zones[n.Zone] = true
		}
		require.Len(t, zones, 3, "shard %d", sh.Number)
	}
}

// Replicas spread to a zone that is added later.
func TestReplicasSpreadToNewZone(t *testing.T) {
	s := boot(t, 4, "n1:a", "n2:a", "n3:b")
	s.join("n4:c")
	s.converge()
	s.requireReplicated(3)
	for _, sh := range s.view().Shards() {
		require.Contains(t, s.voters(GroupID(sh.Number)), "n4")
		require.Contains(t, s.voters(GroupID(sh.Number)), "n3")
	}
}

func TestLeaderSpreadHasHysteresis(t *testing.T) {
	lead := func(s *sim, nodes ...string) {
		for i, n := range nodes {
			g := s.groups[GroupID(i)]
			for _, v := range g.voters() {
				if fsm.NodeOf(v.ReplicaID) == n {
					g.Leader = v.ReplicaID
				}
			}
		}
	}
	s := boot(t, 4, "n1", "n2", "n3")
	lead(s, "n1", "n1", "n2", "n3")
	require.Empty(t, s.converge(), "a gap of one is tolerated")

	lead(s, "n1", "n1", "n1", "n2")
	s.groups[0].LedFor = swapGrace
	s.groups[1].LedFor = time.Minute
	s.groups[2].LedFor = swapGrace
	require.Equal(t, []string{"shard 1: transfer from " + replicaOn(s, 1, "n1") + " to " + replicaOn(s, 1, "n3")}, s.converge(),
		"the longest-serving leader moves")

	lead(s, "n1", "n1", "n1", "n1")
	for i := range GroupID(4) {
		s.groups[i].LedFor = time.Second
	}
	require.Empty(t, s.converge(), "new leaders are left alone")
}

func replicaOn(s *sim, id GroupID, node string) string {
	for _, v := range s.groups[id].Servers {
		if fsm.NodeOf(v.ReplicaID) == node {
			return v.ReplicaID
		}
	}
	return ""
}

func TestCheckDrain(t *testing.T) {
	check := func(s *sim, node string, dead ...string) error {
		return s.view().CheckDrain(node, func(id string) bool { return !slices.Contains(dead, id) })
	}
	reasonOf := func(err error) reason.Reason {
		var r *fsm.Rejection
		require.ErrorAs(t, err, &r)
		return r.Reason
	}
	cannotPlaceReason := reason.CannotPlaceReplicas
	one, two, three := boot(t, 2, "n1"), boot(t, 2, "n1", "n2"), boot(t, 2, "n1", "n2", "n3")
	four := boot(t, 2, "n1", "n2", "n3", "n4")
	require.Equal(t, reason.NodeNotFound, reasonOf(check(one, "n9")))
	require.Equal(t, cannotPlaceReason, reasonOf(check(one, "n1")))
	require.Equal(t, cannotPlaceReason, reasonOf(check(two, "n2")))
	require.Equal(t, cannotPlaceReason, reasonOf(check(three, "n3")))
	require.NoError(t, check(four, "n4"))
	require.Equal(t, cannotPlaceReason, reasonOf(check(four, "n4", "n1")), "a node that is down cannot take replicas")
	four.setState("n4", draining)
	require.NoError(t, check(four, "n4"), "a retry succeeds")
	require.Equal(t, cannotPlaceReason, reasonOf(check(four, "n3")), "only one node can be drained")
}

// TestRandomEventsConverge lets nodes join, crash, lose their disks and leave in random order. The sim checks each
// step, and in the end every shard must be fully replicated.
func TestRandomEventsConverge(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := boot(t, uint32(rapid.IntRange(1, 4).Draw(rt, "shards")), "n1", "n2:b", "n3")
		for range rapid.IntRange(1, 12).Draw(rt, "events") {
			node := fmt.Sprintf("n%d", rapid.IntRange(1, 5).Draw(rt, "node"))
			s.applyEvent(rapid.IntRange(0, 6).Draw(rt, "event"), node)
			for range rapid.IntRange(0, 6).Draw(rt, "steps") {
				s.step()
			}
		}
		clear(s.down)
		for _, n := range s.view().Nodes() {
			if n.State == draining {
				s.setState(n.ID, active)
			}
		}
		s.converge()
		want := min(fsm.ReplicationFactor, len(s.view().Nodes()))
		s.requireReplicated(want)
		require.Len(t, s.voters(Metadata), newPlanner(s.view(), s.observe()).desiredVoters())
	})
}

// applyEvent applies an event to a node. It skips events that would cost a Raft group its quorum, because the
// controller cannot repair that.
func (s *sim) applyEvent(event int, node string) {
	s.t.Helper()
	_, known := s.view().Node(node)
	_, down := s.down[node]
	switch {
	case !known:
		s.join(node)
	case event == 0 && s.canLose(node):
		s.down[node] = time.Second
	case event == 1 && s.canLose(node):
		s.down[node] = time.Hour
	case event == 2:
		delete(s.down, node)
	case event == 3 && s.canLose(node) && len(s.down) == 0:
		s.join(node)
	case event == 4 && !down && s.view().CheckDrain(node, func(id string) bool { _, d := s.down[id]; return !d }) == nil:
		s.setState(node, draining)
	case event == 5:
		s.setState(node, active)
	case event == 6 && s.view().CheckDrain(node, func(id string) bool { _, d := s.down[id]; return !d }) == nil:
		s.setState(node, decommissioning)
	}
}

// canLose reports whether every group has a majority without the node.
func (s *sim) canLose(node string) bool {
	for id, g := range s.groups {
		live := 0
		for _, v := range g.voters() {
			if fsm.NodeOf(v.ReplicaID) != node && s.live(id, v.ReplicaID) {
				live++
			}
		}
		if live <= len(g.voters())/2 {
			return false
		}
	}
	for _, sh := range s.view().Shards() {
		if sh.Initial != "" {
			return false
		}
	}
	return true
}
