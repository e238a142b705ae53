package simulation

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

var logFamily = seedFamily{
	name: "log", share: 0.17, regressions: regressionSeeds, coverage: logCoverage, checkCoverage: checkLogCoverage,
	plan: func(seed uint64) fmt.Stringer { return NewPlan(seed) },
	run:  func(seed uint64, dir string, trace *Trace) *Result { return Run(NewPlan(seed), dir, trace) },
}

// regressionSeeds maps each seed that has found a real or planted bug to a description of that bug.
var regressionSeeds = map[uint64]string{
	1:    "a node with a slow disk reported a decreasing high watermark",
	2:    "planted bug: without the producer sequence check, records are stored twice",
	27:   "planted bug: if a write with an unknown outcome is retried, records are stored twice",
	14:   "planted bug: without fsyncs of the log, offsets are assigned twice",
	4:    "a node that had not loaded the shard list routed every group to the first shard, so a partition had two owners",
	3:    "an isolated node can still return a deleted topic, so the checker must allow stale responses that find a topic",
	57:   "in one of three runs, a delayed commit attempt overwrote a later commit",
	5022: "a leader whose disk had failed acknowledged an offset commit",
	342:  "a disk failed while a node was opening its replicas; the node retried, but the check expected it to exit",
	126:  "a leader whose barrier was rejected during a leader transfer served no requests for the rest of its term",
	51:   "in rare runs, an empty read returned the high watermark of a later read",
}

const purges, passes, removedTombstones, workloadMillis = "purges", "passes", "removed tombstones", "milliseconds of workload"

// logCoverage counts the rewrites of a run. The checks of compaction prove nothing unless records are rewritten.
func logCoverage(t *testing.T, seed uint64, result *Result) Coverage {
	t.Helper()
	r := result.Rewrites
	require.Positive(t, r.Merges+r.Purges, "nothing was merged or purged")
	require.Positive(t, r.Passes, "nothing was compacted")
	return Coverage{
		merges: r.Merges, purges: r.Purges, compactions: r.Compactions, passes: r.Passes, recoveries: len(result.Earlier),
		removedTombstones: result.History.RemovedTombstones(), workloadMillis: int(NewPlan(seed).Duration.Milliseconds()),
		parallelUploads: r.ParallelUploads,
	}
}

// checkLogCoverage requires that each kind of rewrite occurs about once per seed or more.
func checkLogCoverage(t *testing.T, total Coverage, seeds int) {
	t.Helper()
	objects, seconds := float64(total[merges]+total[purges]+total[compactions]), float64(total[workloadMillis])/1000
	fmt.Printf("log: %d merges, %d purges and %d compactions (%.1f per second of workload), %d passes, %d removed tombstones, %d recoveries\n",
		total[merges], total[purges], total[compactions], objects/seconds, total[passes], total[removedTombstones], total[recoveries])
	limits := coverageLimits{{parallelUploads, 2}}
	fmt.Println("log:", limits.format(total))
	require.Empty(t, limits.tooRare(total, seeds), "these events were too rare")
	if seeds < len(regressionSeeds) {
		return // too few for an average
	}
	require.GreaterOrEqual(t, objects, seconds, "the nodes must rewrite at least one object per virtual second")
	for _, event := range []string{merges, purges, compactions, removedTombstones} {
		require.GreaterOrEqual(t, total[event], seeds/2, "too few %s", event)
	}
}
