package simulation

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/simulation/trash"
)

var undeleteFamily = seedFamily{
	name: "undelete", share: 0.08, regressions: undeleteRegressionSeeds, checkCoverage: checkUndeleteCoverage,
	plan: func(seed uint64) fmt.Stringer { return NewUndeletePlan(seed) },
	run: func(seed uint64, dir string, trace *Trace) *Result {
		return RunUndeletes(NewUndeletePlan(seed), dir, trace)
	},
}

// undeleteRegressionSeeds is like regressionSeeds, for undelete runs.
var undeleteRegressionSeeds = map[uint64]string{
	330: "a slow Metadata request reported the epochs of partitions that had moved in the trash, which the next topic of the name fell below",
}

func TestUndeleteRegressionSeedKeepsItsClients(t *testing.T) {
	plan := NewUndeletePlan(330)
	require.False(t, plan.Transactions)
	require.Zero(t, plan.Retention)
}

var minUndeleteCoverage = coverageLimits{
	{trash.AcknowledgedWrites, 25},
	{trash.AcceptedJobs, 25},
	{trash.Deletions, 1.5},
	{trash.PermanentDeletions, 0.2},
	{trash.Restores, 1.5},
	{trash.Renames, 0.8},
	{trash.Replacements, 0.5},
	{trash.ReturnedOffsets, 0.7},
	{trash.ReturnedQueues, 1.5},
	{trash.Expiries, 0.5},
	{trash.Commits, 2},
	{openRestores, 0.4},
	{trimmedRestores, 0.4},
	{racesWon, 0.1},
	{racesLost, 0.08},
	{rejectedAppends, 2.5},
	{trashUploads, 2.5},
	{trashMoves, 2},
	{trashPurges, 0.4},
	{sealedInTrash, 0.3},
	{recoveredTrash, 0.06},
	{retiredShards, 0.1},
	{epochChanges, 15},
}

func checkUndeleteCoverage(t *testing.T, total Coverage, seedsRun int) {
	t.Helper()
	fmt.Println("undelete:", minUndeleteCoverage.format(total))
	if seedsRun > 1 {
		require.Positive(t, total[trash.Restores], "no topic was restored")
	}
	require.Empty(t, minUndeleteCoverage.tooRare(total, seedsRun), "these events were too rare")
}
