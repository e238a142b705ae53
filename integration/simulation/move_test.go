package simulation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var moveFamily = seedFamily{
	name: "moves", share: 0.13, regressions: moveRegressionSeeds, checkCoverage: checkMoveCoverage,
	plan: func(seed uint64) fmt.Stringer { return NewMovePlan(seed) },
	run:  func(seed uint64, dir string, trace *Trace) *Result { return RunMoves(NewMovePlan(seed), dir, trace) },
}

// moveRegressionSeeds is like regressionSeeds, for move runs.
var moveRegressionSeeds = map[uint64]string{
	286: "a high watermark covered writes that a recovery discarded before anyone had seen them, which the checker must allow",
	673: "a starting shard lost the disk of its only voter, and could never be activated or retired",
}

var minMoveCoverage = coverageLimits{
	{finishedMoves, 2},
	{copyingMoves, 1},
	{slotMoves, 0.4},
	{drainMoves, 0.04},
	{canceledMoves, 0.3},
	{fenceTimeouts, 0.005},
	{deletedMoves, 0.08},
	{addedShards, 0.04},
	{retiredShards, 0.04},
	{lateHandOvers, 0.3},
	{lateFinishes, 0.15},
	{midMoveRecovery, 0.02},
	{epochChanges, 10},
	{commits, 4},
	{merges, 1},
	{compactions, 0.4},
	{parallelUploads, 0.4},
}

// minSeedsForCrashes is the number of seeds from which every role must have crashed after every step.
const minSeedsForCrashes = 400

func checkMoveCoverage(t *testing.T, total Coverage, seedsRun int) {
	t.Helper()
	printMoveCoverage(total)
	if seedsRun > 1 {
		require.Positive(t, total[finishedMoves], "no move has finished")
	}
	require.Empty(t, minMoveCoverage.tooRare(total, seedsRun), "these events were too rare")
	for _, step := range moveSteps {
		for _, role := range moveRoles {
			if seedsRun >= minSeedsForCrashes {
				require.Positive(t, total[crashEvent(step, role)], "no %s", crashEvent(step, role))
			}
		}
	}
}

func printMoveCoverage(total Coverage) {
	var crashes []string
	for _, step := range moveSteps {
		var byRole []string
		for _, role := range moveRoles {
			byRole = append(byRole, fmt.Sprint(total[crashEvent(step, role)]))
		}
		crashes = append(crashes, step.name+" "+strings.Join(byRole, "/"))
	}
	fmt.Printf("moves: %s\nmoves: crashes of the %s by step: %s\n", minMoveCoverage.format(total), strings.Join(moveRoles, "/"), strings.Join(crashes, ", "))
}

func TestMovePlansAreDeterministicAndValid(t *testing.T) {
	drawn := make(map[Kind]bool)
	for seed := range uint64(1000) {
		p := NewMovePlan(seed)
		require.Equal(t, p, NewMovePlan(seed), "a seed must determine the plan")
		require.NotEmpty(t, p.Faults, "%s", p)
		losses := 0
		for _, f := range p.Faults {
			drawn[f.Kind] = true
			require.NotEqual(t, f.Node, f.Other)
			if f.Kind.losesReplica() {
				losses++
			}
		}
		require.LessOrEqual(t, losses, 1, "%s", p)
	}
	for _, kind := range moveKinds {
		require.True(t, drawn[kind], "%s must occur", kind)
	}
}
