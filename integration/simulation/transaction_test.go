package simulation

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

var transactionFamily = seedFamily{
	name: "transactions", share: 0.13, regressions: transactionRegressionSeeds, checkCoverage: checkTransactionCoverage,
	plan: func(seed uint64) fmt.Stringer { return NewTransactionPlan(seed) },
	run: func(seed uint64, dir string, trace *Trace) *Result {
		return RunTransactions(NewTransactionPlan(seed), dir, trace)
	},
}

// transactionRegressionSeeds is like regressionSeeds, for transaction runs.
var transactionRegressionSeeds = map[uint64]string{}

var minCoverage = coverageLimits{
	{commits, 8},
	{aborts, 3},
	{unknownOutcomes, 0.5},
	{pipelineOutputs, 10},
	{rebalances, 1},
	{zombieCommits, 0.3},
	{lateDeliveries, 2},
	{timeouts, 0.15},
	{orphans, 0.01},
	{recoveries, 0.04},
	{merges, 0.4},
	{compactions, 0.4},
	{parallelUploads, 0.2},
}

func checkTransactionCoverage(t *testing.T, total Coverage, seedsRun int) {
	t.Helper()
	fmt.Println("transactions:", minCoverage.format(total))
	if seedsRun > 1 {
		require.Positive(t, total[commits], "no transaction was committed")
	}
	require.Empty(t, minCoverage.tooRare(total, seedsRun), "these events were too rare")
}

func TestTransactionPlansAreDeterministicAndValid(t *testing.T) {
	drawn := make(map[Kind]bool)
	for seed := range uint64(1000) {
		p := NewTransactionPlan(seed)
		require.Equal(t, p, NewTransactionPlan(seed), "a seed must determine the plan")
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
	for _, kind := range transactionKinds {
		require.True(t, drawn[kind], "%s must occur", kind)
	}
}
