package simulation

import (
	"flag"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	family        = flag.String("family", "", "run only one family of seeds: log, transactions, moves, mirror, queues, undelete, protocols or sick")
	oneSeed       = flag.Uint64("seed", 0, "run only this seed")
	seeds         = flag.Int("seeds", 0, "number of seeds to run; 0 runs seeds until -budget is used up")
	firstSeed     = flag.Uint64("first", 1, "the first seed")
	budget        = flag.Duration("budget", 10*time.Second, "wall time to spend on seeds if -seeds is 0")
	replays       = flag.Int("replays", 2, "number of seeds of each family that run twice and must give equal traces; needs -seeded")
	seededRuntime = flag.Bool("seeded", false, "the test was built with the overlay of ./seeded")
	child         = flag.Bool("child", false, "run -seed in this process; the test sets this flag for the processes that it starts")
	memoryDir     = flag.String("memory", "/dev/shm", "in-memory directory for the nodes' files; ignored if it does not exist")
	stuckTimeout  = flag.Duration("stuck-timeout", 10*time.Minute, "wall time after which a simulation is considered stuck")
	traceDir      = flag.String("traces", filepath.Join(os.TempDir(), "streamhouse-simulation"), "directory for the traces of failed seeds")
)

// seedFamily is one way to derive a workload and faults from a seed.
type seedFamily struct {
	name string
	// share is the family's fraction of the budget.
	share       float64
	regressions map[uint64]string
	plan        func(seed uint64) fmt.Stringer
	run         func(seed uint64, dir string, trace *Trace) *Result
	// coverage, if set, counts the events of a run after its history has been checked. The default is Result.Coverage.
	coverage func(t *testing.T, seed uint64, result *Result) Coverage
	// checkCoverage prints the events of all runs, and fails if any was too rare.
	checkCoverage func(t *testing.T, total Coverage, seeds int)
}

// maxUndecided is the fraction of linearizability checks that may time out, as some do on a busy machine.
const maxUndecided = 0.02

// TestSimulation runs the regression seeds of each family, followed by new seeds. The families share the budget.
func TestSimulation(t *testing.T) {
	families := []seedFamily{logFamily, transactionFamily, moveFamily, mirrorFamily, queueFamily, undeleteFamily, protocolFamily, sickFamily}
	if *family != "" {
		families = slices.DeleteFunc(families, func(f seedFamily) bool { return f.name != *family })
		require.NotEmpty(t, families, "-family is %q; it must be log, transactions, moves, mirror, queues, undelete, protocols or sick", *family)
		families[0].share = 1
	}
	if *child {
		runChild(t, families[0], *oneSeed)
		return
	}
	deadline := time.Now()
	for _, f := range families {
		deadline = deadline.Add(time.Duration(f.share * float64(*budget)))
		simulate(t, f, deadline)
	}
}

// simulate runs the chosen seeds of a family, and checks their totals.
func simulate(t *testing.T, f seedFamily, deadline time.Time) {
	t.Helper()
	started := time.Now()
	reports, replayed := runSeeds(t, f, chosenSeeds(f.regressions, deadline))
	total := seedReport{Coverage: make(Coverage)}
	for _, r := range reports {
		total.Virtual += r.Virtual
		total.Searches += r.Searches
		total.Undecided += r.Undecided
		for event, n := range r.Coverage {
			total.Coverage[event] += n
		}
	}
	took, n := time.Since(started), float64(max(len(reports), 1))
	fmt.Printf("\n%s: %d seeds passed in %s, %.2f s of wall time and %.1f s of virtual time each; %d ran twice with equal traces\n",
		f.name, len(reports), took.Round(time.Second), took.Seconds()/n, total.Virtual.Seconds()/n, replayed)
	fmt.Printf("%s: %d of %d linearizability checks timed out\n", f.name, total.Undecided, total.Searches)
	require.LessOrEqual(t, float64(total.Undecided), maxUndecided*float64(total.Searches), "too many linearizability checks timed out")
	f.checkCoverage(t, total.Coverage, len(reports))
	checkSealingCoverage(t, f.name, total.Coverage)
}

// runSeeds runs seeds on all CPUs. It returns the reports of those that passed, and how many of them ran twice.
func runSeeds(t *testing.T, f seedFamily, chosen iter.Seq[uint64]) (reports []seedReport, replayed int) {
	t.Helper()
	binary, err := os.Executable()
	require.NoError(t, err)
	var mu sync.Mutex
	var wg sync.WaitGroup
	cpus, started := make(chan struct{}, runtime.GOMAXPROCS(0)), 0
	for seed := range chosen {
		cpus <- struct{}{}
		started++
		twice := *seededRuntime && started <= *replays
		fmt.Print(seed, " ")
		wg.Go(func() {
			defer func() { <-cpus }()
			t.Run(fmt.Sprintf("%s/seed=%d", f.name, seed), func(t *testing.T) {
				trace := tracePath(t, fmt.Sprintf("%s-%d", f.name, seed))
				report := runProcess(t, f, seed, binary, trace)
				t.Logf("%+v", report)
				if twice {
					requireReplay(t, f, seed, binary, trace)
				}
				mu.Lock()
				defer mu.Unlock()
				if reports = append(reports, report); twice {
					replayed++
				}
			})
		})
	}
	wg.Wait()
	return reports, replayed
}

// minNewSeeds is how many new seeds a family runs even if regression seeds have used up its share of the budget.
const minNewSeeds = 2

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
		for seed, n := *firstSeed, 0; *seeds == 0 && (n < minNewSeeds || time.Now().Before(deadline)) || n < *seeds; seed, n = seed+1, n+1 {
			if _, alreadyRun := regressions[seed]; !alreadyRun && !yield(seed) {
				return
			}
		}
	}
}
