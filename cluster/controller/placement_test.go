package controller

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

var diskFull = fitness.State{Faults: fitness.Of(fitness.WritesRejected)}

// requireSurvivesAnyZone checks that every Raft group keeps its quorum without any one zone.
func (s *sim) requireSurvivesAnyZone(t require.TestingT) {
	for id := range s.groups {
		zones := make(map[string]int)
		for _, node := range s.voters(id) {
			n, _ := s.view().Node(node)
			zones[n.Zone]++
		}
		require.Less(t, 2*slices.Max(slices.Collect(maps.Values(zones))), len(s.voters(id)), "%s has voters in %v", id, zones)
	}
}

func TestVotersSpreadOverZones(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := newSim(t, 3)
		for i := range rapid.IntRange(3, 14).Draw(rt, "changes") {
			node := fmt.Sprint("n", rapid.IntRange(0, i).Draw(rt, "node"))
			if rapid.Bool().Draw(rt, "leaves") && s.view().CheckDrain(node, func(string) bool { return true }) == nil {
				s.setState(node, decommissioning)
			} else {
				s.join(fmt.Sprintf("n%d:z%d", i, rapid.IntRange(0, 3).Draw(rt, "zone")))
			}
			s.converge()
			zones := make(map[string]bool)
			for _, n := range s.view().Nodes() {
				zones[n.Zone] = true
			}
			if len(zones) >= 3 {
				s.requireSurvivesAnyZone(rt)
			}
		}
	})
}

func TestThreeVotersIfFiveWouldDependOnAZone(t *testing.T) {
	s := boot(t, 1, "n1:x", "n2:x", "n3:x", "n4:y", "n5:z")
	require.Equal(t, []string{"n1", "n4", "n5"}, s.voters(Metadata))
	s.join("n6:y")
	s.converge()
	require.Len(t, s.voters(Metadata), 5)
	s.setState("n6", draining)
	s.converge()
	s.requireSurvivesAnyZone(t)
}

func TestVotersStayWhileOneIsDown(t *testing.T) {
	s := boot(t, 1, "n1:x", "n2:x", "n3:y")
	s.kill("n3")
	s.join("n4:z")
	require.Empty(t, stepsWith(s.converge(), "metadata: promote"))
	delete(s.down, "n3")
	require.Equal(t, []string{"n4/meta1"}, newPlanner(s.view(), s.observe()).nonVotersToCheck(s.groups[Metadata]))
	s.converge()
	require.Equal(t, []string{"n1", "n3", "n4"}, s.voters(Metadata))
}

func TestReplacementKeepsTheZone(t *testing.T) {
	s := boot(t, 1, "n1:x", "n2:y", "n3:z", "n4:x", "n5:y")
	s.setState("n2", draining)
	require.Empty(t, stepsWith(s.converge(), "shard 0: add n4"))
}

func TestLeadershipAvoidsNodesThatCannotServeIt(t *testing.T) {
	both := map[string]string{"kafka/in": "h:1", "kafka/out": "h:2"}
	for name, impair := range map[string]func(*sim){
		"full":         func(s *sim) { s.fitness = map[string]fitness.State{"n4": diskFull, "n5": diskFull} },
		"no listener":  func(s *sim) { s.listeners = nil },
		"one listener": func(s *sim) { s.listeners = map[string]string{"kafka/in": "h:1"} },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSim(t, 9)
			s.apply(s.view().FeatureLevelCommand(fsm.FeatureLevel))
			s.level, s.listeners = fsm.FeatureLevel, both
			s.growTo(3)
			s.converge()
			impair(s)
			s.growTo(5)
			steps := s.converge()
			requireEven(t, s.leaderCounts(), 3)
			for number := range GroupID(9) {
				require.NotSubset(t, s.voters(number), []string{"n4", "n5"}, "two replicas must be fit to lead")
			}
			if s.fitness != nil {
				require.Len(t, s.replicas(), 3)
			}

			s.setState("n1", decommissioning)
			steps = stepsWith(append(steps, s.converge()...), "shard")
			s.requireReplicated(3)
			require.Empty(t, append(stepsWith(steps, " to n4"), stepsWith(steps, " to n5")...))
			requireEven(t, s.leaderCounts(), 2)
		})
	}
}

func TestBusyNodeGetsLeadersOnlyFromBusyOnes(t *testing.T) {
	s, busy := bootScalable(t, 9, 2), fitness.State{Busy: fitness.Of(fitness.Network)}
	s.fitness = map[string]fitness.State{"n3": busy}
	s.growTo(3)
	s.converge()
	require.Zero(t, s.leaderCounts()["n3"])

	s.fitness["n1"], s.fitness["n2"] = busy, busy
	s.converge()
	requireEven(t, s.leaderCounts(), 3)
}

func TestRecoveringNodeGetsOneLeaderAtATime(t *testing.T) {
	s := bootScalable(t, 9, 2)
	s.fitness = map[string]fitness.State{"n3": {Phase: fitness.Waiting}}
	s.growTo(3)
	s.converge()
	require.Zero(t, s.leaderCounts()["n3"])

	s.fitness["n3"] = fitness.State{Phase: fitness.OnTrial}
	offered := func(change func(*Group)) bool {
		o := s.observe()
		for _, g := range o.Groups {
			change(g)
		}
		return len(newPlanner(s.view(), o).plan()) > 0
	}
	require.False(t, offered(func(g *Group) {
		for i := range g.Servers {
			g.Servers[i].Lagging = true
		}
	}))
	require.True(t, s.step())
	require.Equal(t, 1, s.leaderCounts()["n3"])
	require.False(t, offered(func(g *Group) { g.LedFor = fitness.TrialInterval - 1 }))
	require.True(t, offered(func(g *Group) { g.LedFor = fitness.TrialInterval }))
}

func TestLeadersSpreadAmongEquallyFullNodes(t *testing.T) {
	s := bootScalable(t, 6, 1)
	s.fitness = map[string]fitness.State{"n1": diskFull, "n2": diskFull, "n3": diskFull}
	s.growTo(3)
	s.converge()
	requireEven(t, s.leaderCounts(), 3)
}

func TestDrainSplitsSlotsThatCannotMoveTogether(t *testing.T) {
	s := bootScalable(t, 2, 3)
	s.movesHang = true
	s.setShardTarget(1)
	for _, want := range []int{32, 16, 8, 4, 2, 1, 1} {
		s.converge()
		mv := s.view().OpenMoves()[0]
		require.Len(t, mv.Slots, want)
		s.apply(fsm.CancelMoveCommand(mv.ID, "the state is too large", 1))
		s.moveAge[mv.ID] = maxMoveBackoff
	}
}
