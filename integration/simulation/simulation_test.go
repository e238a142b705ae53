package simulation

import (
	"errors"
	"flag"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

var (
	family       = flag.String("family", "", "run only one family of seeds: "+logFamily+", "+transactionFamily+" or "+moveFamily)
	oneSeed      = flag.Uint64("seed", 0, "run only this seed")
	seeds        = flag.Int("seeds", 0, "number of seeds to run; 0 runs seeds until -budget is used up")
	firstSeed    = flag.Uint64("first", 1, "the first seed")
	budget       = flag.Duration("budget", 10*time.Second, "wall time to spend on seeds if -seeds is 0")
	memoryDir    = flag.String("memory", "/dev/shm", "in-memory directory for the nodes' files; ignored if it does not exist")
	stuckTimeout = flag.Duration("stuck-timeout", 10*time.Minute, "wall time after which a simulation is considered stuck")
	traceDir     = flag.String("traces", filepath.Join(os.TempDir(), "streamhouse-simulation"), "directory for the traces of failed seeds")
)

// The families of seeds.
const logFamily, transactionFamily, moveFamily = "log", "transactions", "moves"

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

// maxUndecided is the fraction of linearizability checks that may time out, as some do on a busy machine.
const maxUndecided = 0.02

// searchCounts counts the linearizability checks of all seeds.
type searchCounts struct{ searches, undecided atomic.Int64 }

// add adds the counts of a checked history, and returns a summary of them.
func (c *searchCounts) add(h *history.History) string {
	all, undecided := h.CheckCounts()
	c.searches.Add(int64(all))
	c.undecided.Add(int64(undecided))
	return fmt.Sprintf("%d of %d linearizability checks timed out", undecided, all)
}

// memDir returns a temporary directory, in memory if possible.
func memDir(t *testing.T) string {
	t.Helper()
	base := *memoryDir
	if st, err := os.Stat(base); err != nil || !st.IsDir() {
		base = ""
	}
	dir, err := os.MkdirTemp(base, "streamhouse-simulation-") //nolint:usetesting // t.TempDir is not in memory
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return dir
}

// TestSimulation runs the regression seeds of each family, followed by new seeds. The families share the budget.
func TestSimulation(t *testing.T) {
	debug.SetGCPercent(1000) // runs are short-lived, so trade memory for speed
	switch started := time.Now(); *family {
	case logFamily:
		simulateLog(t, started.Add(*budget))
	case transactionFamily:
		simulateTransactions(t, started.Add(*budget))
	case moveFamily:
		simulateMoves(t, started.Add(*budget))
	case "":
		simulateLog(t, started.Add(*budget/2))
		simulateTransactions(t, started.Add(*budget*3/4))
		simulateMoves(t, started.Add(*budget))
	default:
		t.Fatalf("-family is %q; it must be %s, %s or %s", *family, logFamily, transactionFamily, moveFamily)
	}
}

// runSeeds runs the chosen seeds of a family on all CPUs. It returns their number and the wall time.
func runSeeds(t *testing.T, family string, chosen iter.Seq[uint64], run func(t *testing.T, seed uint64)) (seedsRun int, took time.Duration) {
	t.Helper()
	seedQueue := make(chan uint64)
	var wg sync.WaitGroup
	started := time.Now()
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for seed := range seedQueue {
				fmt.Print(seed, " ") // print the seed first, because a panic's output does not include it
				t.Run(fmt.Sprintf("%s/seed=%d", family, seed), func(t *testing.T) { run(t, seed) })
			}
		})
	}
	for seed := range chosen {
		seedQueue <- seed
		seedsRun++
	}
	close(seedQueue)
	wg.Wait()
	return seedsRun, time.Since(started)
}

func simulateLog(t *testing.T, deadline time.Time) {
	t.Helper()
	var counts searchCounts
	var rewrites rewriteCounts
	seedsRun, took := runSeeds(t, logFamily, chosenSeeds(regressionSeeds, deadline), func(t *testing.T, seed uint64) {
		t.Helper()
		runSeed(t, seed, &counts, &rewrites)
	})
	searches, undecided := counts.searches.Load(), counts.undecided.Load()
	fmt.Printf("\nsimulation: %d seeds in %s, %.1f s of wall time each, %d of %d linearizability checks timed out\n",
		seedsRun, took.Round(time.Second), took.Seconds()/float64(max(seedsRun, 1)), undecided, searches)
	require.LessOrEqual(t, float64(undecided), maxUndecided*float64(searches), "too many linearizability checks timed out")
	rewrites.check(t)
}

// chosenSeeds yields the seeds that the flags select, starting with the regression seeds.
func chosenSeeds(regressions map[uint64]string, deadline time.Time) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		if *oneSeed != 0 {
			yield(*oneSeed)
			return
		}
		for _, seed := range slices.Sorted(maps.Keys(regressions)) {
			if !yield(seed) {
				return
			}
		}
		for seed, n := *firstSeed, 0; *seeds == 0 && time.Now().Before(deadline) || n < *seeds; seed, n = seed+1, n+1 {
			if _, alreadyRun := regressions[seed]; !alreadyRun && !yield(seed) {
				return
			}
		}
	}
}

// runSeed runs one seed. A failure reports the violations, the trace file and the command that repeats the run.
func runSeed(t *testing.T, seed uint64, counts *searchCounts, rewrites *rewriteCounts) {
	t.Helper()
	plan := NewPlan(seed)
	description := fmt.Sprintf("%s\nto repeat: make simulate FAMILY=%s SEED=%d", plan, logFamily, seed)
	result := runAndCheck(t, fmt.Sprintf("seed-%d", seed), description, counts, func(dir string, trace *Trace) *Result { return Run(plan, dir, trace) })
	if !t.Failed() {
		t.Logf("%d operations acknowledged in %s, faults: %v, %+v", result.History.Acked(), result.Virtual.Round(time.Millisecond), plan.Kinds(), result.Rewrites)
		rewrites.add(t, plan, result)
	}
}

// runAndCheck calls run in a synctest bubble and checks the resulting history. On failure, it keeps the trace file, and
// reports the violations, the description and the path of the trace file.
func runAndCheck(t *testing.T, name, description string, counts *searchCounts, run func(dir string, trace *Trace) *Result) *Result {
	t.Helper()
	require.NoError(t, os.MkdirAll(*traceDir, 0o755))
	path := filepath.Join(*traceDir, fmt.Sprintf("%s-%d.trace", name, os.Getpid()))
	file, err := os.Create(path)
	require.NoError(t, err)
	trace := NewTrace(file)
	stop := startWatchdog(path, trace)
	dir := memDir(t)
	var result *Result
	synctest.Test(t, func(*testing.T) { result = run(dir, trace) })
	stop()
	var violations []history.Violation
	for _, h := range result.Histories() {
		violations = append(violations, h.Check()...)
		summary := counts.add(h)
		trace.Event("checker", "%s", summary)
		t.Log(summary)
	}
	for _, v := range violations {
		trace.Event("checker", "%s", v)
	}
	require.NoError(t, errors.Join(trace.Flush(), file.Close()))
	if len(violations) == 0 && result.Err == nil {
		require.NoError(t, os.Remove(path))
		return result
	}
	for _, v := range violations {
		t.Error(v)
	}
	if result.Err != nil {
		t.Error(result.Err)
	}
	t.Errorf("%s\ntrace: %s", description, path)
	return result
}
