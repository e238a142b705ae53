package simulation

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

var protocolFamily = seedFamily{
	name: "protocols", share: 0.06, regressions: protocolRegressionSeeds, checkCoverage: checkProtocolCoverage,
	plan: func(seed uint64) fmt.Stringer { return NewProtocolPlan(seed) },
	run: func(seed uint64, dir string, trace *Trace) *Result {
		return RunProtocols(NewProtocolPlan(seed), dir, trace)
	},
}

// protocolRegressionSeeds is like regressionSeeds, for protocol runs.
var protocolRegressionSeeds = map[uint64]string{
	96:  "a member lost its partitions when a conversion interrupted the first generation after a return to the classic protocol",
	533: "a member lost its partitions when the group was converted twice while its join was in flight",
}

var minProtocolCoverage = coverageLimits{
	{upgrades, 1},
	{downgrades, 1},
	{midRebalance, 0.5},
	{staticChanges, 0.4},
	{memberCrashes, 0.3},
	{memberStalls, 0.3},
	{lostAssignments, 0.2},
	{restoredSnapshots, 0.3},
	{fencedInstances, 0},
	{commits, 25},
	{slotMoves, 1.4},
}

func checkProtocolCoverage(t *testing.T, total Coverage, seedsRun int) {
	t.Helper()
	fmt.Println("protocols:", minProtocolCoverage.format(total))
	if seedsRun > 1 {
		require.Positive(t, min(total[upgrades], total[downgrades]), "no group was converted in both directions")
	}
	// The checker cannot tell whether a static member was fenced rightly, but the races that permit it are rare.
	require.LessOrEqual(t, total[fencedInstances], 3+seedsRun/50, "static members were fenced too often")
	require.Empty(t, minProtocolCoverage.tooRare(total, seedsRun), "these events were too rare")
}
