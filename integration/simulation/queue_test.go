package simulation

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

var queueFamily = seedFamily{
	name: "queues", share: 0.13, regressions: queueRegressionSeeds, checkCoverage: checkQueueCoverage,
	plan: func(seed uint64) fmt.Stringer { return NewQueuePlan(seed) },
	run:  func(seed uint64, dir string, trace *Trace) *Result { return RunQueues(NewQueuePlan(seed), dir, trace) },
}

// queueRegressionSeeds is like regressionSeeds, for queue runs.
var queueRegressionSeeds = map[uint64]string{
	39:  "a reset passed over unread records that compaction had removed, without counting them as dropped",
	51:  "a reset exempted the unread records that compaction had removed from the count of drops",
	225: "a recovery forgot a topic that was recreated after the backup, so the queue never added it again",
	20:  "a recovery chose segments without the records that had expired after its backup, so their drops were not counted",
	136: "a waiting fetch repeated a rejected admission without a pause, for as long as a leader transfer took",
	407: "a redrive lowered the saved offset right after a reset, and the partition moved before its first step",
}

var minQueueCoverage = coverageLimits{
	{nativeDeliveries, 30},
	{kafkaDeliveries, 15},
	{redeliveries, 12},
	{lastDeliveries, 3},
	{renewals, 10},
	{lostLocks, 3},
	{inheritedLocks, 5},
	{unknownOutcomes, 5},
	{fetchesAhead, 1},
	{workerCrashes, 1},
	{delayedRecords, 5},
	{blockedRecords, 10},
	{waitingLetters, 0.15},
	{deadLetters, 3},
	{automaticLetters, 1},
	{movedLetters, 0.1},
	{requeuedRecords, 0.8},
	{droppedRecords + "failed", 0.2},
	{droppedRecords + "retention", 1},
	{droppedRecords + "compaction", 0.5},
	{commits, 1},
	{aborts, 0.8},
	{resets, 0.1},
	{lateSaves, 0.15},
	{finishedMoves, 1},
	{recoveries, 0.04},
	{loweredStarts, 0.03},
	{accountedJobs, 5},
	{waitingJobs, 1},
	{droppedJobs, 0.02},
	{completeLetters, 1},
	{copiedJobs, 0.3},
	{oldJobs, 0.1},
	{expiredRewrites, 0.3},
	{addedPartitions, 0.08},
	{recreatedTopics, 0.1},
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
