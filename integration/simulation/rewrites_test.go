package simulation

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// rewriteCounts sums the rewrites of all seeds. The checks of compaction prove nothing unless records are rewritten.
type rewriteCounts struct {
	mu sync.Mutex
	Rewrites

	seeds, tombstones, recoveries int
	workload                      time.Duration
}

// add adds the counts of a checked run.
func (c *rewriteCounts) add(t *testing.T, plan Plan, result *Result) {
	t.Helper()
	r := result.Rewrites
	require.Positive(t, r.Merges+r.Purges, "nothing was merged or purged")
	require.Positive(t, r.Passes, "nothing was compacted")
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Rewrites = Rewrites{c.Merges + r.Merges, c.Purges + r.Purges, c.Compactions + r.Compactions, c.Passes + r.Passes}
	c.seeds++
	c.workload += plan.Duration
	c.recoveries += len(result.Earlier)
	c.tombstones += result.History.RemovedTombstones()
}

// check prints the counts, and requires that each kind of rewrite occurs about once per seed or more.
func (c *rewriteCounts) check(t *testing.T) {
	t.Helper()
	objects := float64(c.Merges + c.Purges + c.Compactions)
	fmt.Printf("simulation: %d merges, %d purges and %d compactions (%.1f per second of workload), %d passes, %d removed tombstones, %d recoveries\n",
		c.Merges, c.Purges, c.Compactions, objects/c.workload.Seconds(), c.Passes, c.tombstones, c.recoveries)
	if c.seeds < len(regressionSeeds) {
		return // too few for an average
	}
	require.GreaterOrEqual(t, objects, c.workload.Seconds(), "the nodes must rewrite at least one object per virtual second")
	for what, n := range map[string]int{"merges": c.Merges, "purges": c.Purges, "compactions": c.Compactions, "removed tombstones": c.tombstones} {
		require.GreaterOrEqual(t, n, c.seeds/2, "too few %s", what)
	}
}
