package simulation

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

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
}

func simulateTransactions(t *testing.T, deadline time.Time) {
	t.Helper()
	var mu sync.Mutex
	var virtual time.Duration
	total := make(Coverage)
	seedsRun, took := runSeeds(t, transactionFamily, chosenSeeds(transactionRegressionSeeds, deadline), func(t *testing.T, seed uint64) {
		t.Helper()
		plan := NewTransactionPlan(seed)
		description := fmt.Sprintf("%s\nto repeat: make simulate FAMILY=%s SEED=%d", plan, transactionFamily, seed)
		result := runAndCheck(t, fmt.Sprintf("transactions-%d", seed), description, new(searchCounts), func(dir string, trace *Trace) *Result {
			return RunTransactions(plan, dir, trace)
		})
		t.Logf("%s, faults: %v, %v", result.Virtual.Round(time.Millisecond), plan.Kinds(), result.Coverage)
		mu.Lock()
		defer mu.Unlock()
		virtual += result.Virtual
		for event, n := range result.Coverage {
			total[event] += n
		}
	})
	var counts []string
	for _, c := range minCoverage {
		counts = append(counts, fmt.Sprintf("%d %s", total[c.event], c.event))
	}
	n := float64(max(seedsRun, 1))
	fmt.Printf("\ntransactions: %d seeds in %s, %.2f s of wall time and %.1f s of virtual time each\ntransactions: %s\n",
		seedsRun, took.Round(time.Second), took.Seconds()/n, virtual.Seconds()/n, strings.Join(counts, ", "))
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
