package simulation

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

var queueFamily = seedFamily{
	name: "queues", share: 0.17, regressions: queueRegressionSeeds, checkCoverage: checkQueueCoverage,
	plan: func(seed uint64) fmt.Stringer { return NewQueuePlan(seed) },
	run:  func(seed uint64, dir string, trace *Trace) *Result { return RunQueues(NewQueuePlan(seed), dir, trace) },
}

// queueRegressionSeeds is like regressionSeeds, for queue runs.
var queueRegressionSeeds = map[uint64]string{}

var minQueueCoverage = coverageLimits{
	{nativeDeliveries, 0},
	{kafkaDeliveries, 0},
	{redeliveries, 0},
	{lastDeliveries, 0},
	{renewals, 0},
	{lostLocks, 0},
	{inheritedLocks, 0},
	{unknownOutcomes, 0},
	{workerCrashes, 0},
	{delayedRecords, 0},
	{blockedRecords, 0},
	{waitingLetters, 0},
	{deadLetters, 0},
	{requeuedRecords, 0},
	{droppedRecords + "failed", 0},
	{droppedRecords + "retention", 0},
	{droppedRecords + "compaction", 0},
	{commits, 0},
	{aborts, 0},
	{resets, 0},
	{lateSaves, 0},
	{finishedMoves, 0},
	{recoveries, 0},
	{loweredStarts, 0},
}

func checkQueueCoverage(t *testing.T, total Coverage, seedsRun int) {
	t.Helper()
	fmt.Println("queues:", minQueueCoverage.format(total))
	if seedsRun > 1 {
		require.Positive(t, total[nativeDeliveries], "no native worker has received a record")
		require.Positive(t, total[kafkaDeliveries], "no Kafka worker has received a record")
	}
	require.Empty(t, minQueueCoverage.tooRare(total, seedsRun), "these events were too rare")
}
