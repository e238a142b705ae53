package simulation

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// minSealingCoverage holds the limits for each run that seals.
var minSealingCoverage = coverageLimits{
	{sealedEntries, 2},
	{unsealedEntries, 0.5},
	{entriesInDeletions, 1},
	{corruptPages, 0.05},
	{sealedRecoveries, 0.01},
}

// minSealingRuns is the number of runs that seal, among which one is practically certain to have sealed entries at its
// end.
const minSealingRuns = 5

// checkSealingCoverage fails if a family has sealed or unsealed nothing. A run passes only if its final deletion has
// unsealed every entry.
func checkSealingCoverage(t *testing.T, family string, total Coverage) {
	t.Helper()
	runs := total[sealingRuns]
	if runs == 0 {
		return
	}
	fmt.Printf("%s: %d %s, %s\n", family, runs, sealingRuns, minSealingCoverage.format(total))
	if runs >= minSealingRuns {
		require.Positive(t, total[sealedEntries], "nothing was sealed")
		require.Positive(t, total[unsealedEntries]+total[entriesInDeletions], "nothing was unsealed")
	}
	require.Empty(t, minSealingCoverage.tooRare(total, runs), "these events were too rare")
}

func TestMostPlansSeal(t *testing.T) {
	const seeds = 300
	const sealingSeed = 20 // the only regression seed that found its bug with sealed history
	for family, plan := range map[string]func(seed uint64) Plan{
		"log":          NewPlan,
		"transactions": func(seed uint64) Plan { return NewTransactionPlan(seed).Plan },
		"moves":        func(seed uint64) Plan { return NewMovePlan(seed).Plan },
		"mirror":       func(seed uint64) Plan { return NewMirrorPlan(seed).Plan },
		"queues":       func(seed uint64) Plan { return NewQueuePlan(seed).Plan },
	} {
		sealing := 0
		for seed := range uint64(seeds) {
			if plan(seed).Seals() {
				sealing++
			}
		}
		require.InDelta(t, 2*seeds/3, sealing, seeds/10, family)
	}
	for _, regressions := range []map[uint64]string{regressionSeeds, moveRegressionSeeds, queueRegressionSeeds} {
		for seed := range regressions {
			require.Equal(t, seed == sealingSeed, NewPlan(seed).Seals(), "seed %d must keep the plan with which it found its bug", seed)
		}
	}
}
