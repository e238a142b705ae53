package simulation

import (
	"context"
	cryptorand "crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/internal/disk"
)

// Each seed runs in a process of its own. A map with pointers as keys is ordered by their addresses, so a seed replays
// only if the process allocates the same memory every time. The process therefore gets a fixed environment and fixed
// arguments, and finds its files under these names in its working directory.
const traceFile, reportFile, nodesDir = "trace", "report.json", "nodes"

// lastEvent starts the last line of a trace that the seed determines. The checks that follow have real timeouts.
const lastEvent = "the next random number is"

// seedReport is what the process of a seed reports about a run without violations.
type seedReport struct {
	Virtual             time.Duration
	Coverage            Coverage
	Searches, Undecided int // linearizability checks, and those that timed out
}

// runProcess runs a seed in a new process of the test's binary, which writes its trace to the given path.
func runProcess(t *testing.T, f seedFamily, seed uint64, binary, trace string) (report seedReport) {
	t.Helper()
	dir := memDir(t)
	for _, suffix := range []string{"", goroutinesSuffix} {
		require.NoError(t, os.Symlink(trace+suffix, filepath.Join(dir, traceFile+suffix)))
	}
	// Without preemption, an endless loop also stops the watchdog. SIGQUIT prints the stacks in that case.
	ctx, cancel := context.WithTimeout(t.Context(), *stuckTimeout+time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, "-test.run=^TestSimulation$", "-child", "-family="+f.name,
		fmt.Sprint("-seed=", seed), fmt.Sprint("-seeded=", *seededRuntime), fmt.Sprint("-stuck-timeout=", *stuckTimeout))
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) }
	cmd.Args[0], cmd.Dir = "simulation", dir
	cmd.Env = append(os.Environ(), fmt.Sprint("GOMAXPROCS=", runtime.GOMAXPROCS(0)), fmt.Sprint("GOGC=", gcPercent))
	if *seededRuntime {
		// A garbage collection changes later addresses unpredictably, even if it stops the world at a fixed point.
		cmd.Env = []string{
			fmt.Sprint("STREAMHOUSE_RUNTIME_SEED=", seed), "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=4GiB", "TZ=UTC",
		}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s\n%s\nto repeat: make simulate FAMILY=%s SEED=%d\ntrace: %s", err, out, f.plan(seed), f.name, seed, trace)
	}
	text, err := os.ReadFile(filepath.Join(dir, reportFile))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &report))
	return report
}

// gcPercent trades memory for speed, because runs are short-lived.
const gcPercent = 1000

// runChild is the process that runProcess starts.
func runChild(t *testing.T, f seedFamily, seed uint64) {
	t.Helper()
	isolateFromMachine(t, seed)
	require.NoError(t, os.Mkdir(nodesDir, 0o755))
	result := runInBubble(t, nodesDir, traceFile, func(dir string, trace *Trace) *Result {
		if *seededRuntime {
			defer debug.SetGCPercent(100) // for the checks
		}
		result := f.run(seed, dir, trace)
		// Scheduling decisions draw from the same generator, so the number reveals differences that no log line shows.
		trace.Event("run", "%s %d", lastEvent, rand.Uint64())
		return result
	})
	if t.Failed() {
		return
	}
	report := seedReport{Virtual: result.Virtual, Coverage: result.Coverage}
	if f.coverage != nil {
		report.Coverage = f.coverage(t, seed, result)
	}
	maps.Copy(report.Coverage, result.Sealing)
	for _, h := range result.Histories() {
		searches, undecided := h.CheckCounts()
		report.Searches += searches
		report.Undecided += undecided
	}
	text, err := json.Marshal(report)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(reportFile, text, 0o644))
}

// isolateFromMachine removes the inputs outside the runtime that differ between two processes.
func isolateFromMachine(t *testing.T, seed uint64) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, seed)
	// The package has seeded its generator with the real time.
	ulid.DefaultEntropy().(*ulid.LockedMonotonicReader).MonotonicReader = ulid.Monotonic(cryptorand.Reader, 0)
	disk.StatSpace = func(string) (disk.Space, error) { return disk.Space{Free: 90 << 30, Size: 100 << 30}, nil }
	// Package unix keeps bbolt's mappings in a map by address. The kernel randomizes these addresses, and with them the
	// moment at which the map grows, so the map is grown in advance.
	for range 500 {
		page, err := unix.Mmap(-1, 0, 1, unix.PROT_READ, unix.MAP_ANON|unix.MAP_PRIVATE)
		require.NoError(t, err)
		defer func() { require.NoError(t, unix.Munmap(page)) }() // all pages must be mapped at the same time
	}
}

// requireReplay runs a seed again, and requires the trace of its first run. The binary has a much longer path this
// time, as it may on another machine.
func requireReplay(t *testing.T, f seedFamily, seed uint64, binary, first string) {
	t.Helper()
	second := first + ".replay"
	link := fmt.Sprintf("%s-%064d", binary, seed)
	require.NoError(t, os.Link(binary, link))
	defer func() { require.NoError(t, os.Remove(link)) }()
	runProcess(t, f, seed, link, second)
	a, err := os.ReadFile(first)
	require.NoError(t, err)
	b, err := os.ReadFile(second)
	require.NoError(t, err)
	if difference := firstDifference(string(a), string(b)); difference != "" {
		t.Fatalf("the seed did not replay: %s\ntraces: %s %s", difference, first, second)
	}
	require.NoError(t, os.Remove(second))
}

// firstDifference describes the first line in which two traces differ, or returns "" if they are equal up to lastEvent.
func firstDifference(first, second string) string {
	a, b := strings.Split(first, "\n"), strings.Split(second, "\n")
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("line %d differs:\n%s\n%s", i+1, a[i], b[i])
		}
		if strings.Contains(a[i], lastEvent) {
			return ""
		}
	}
	return "a trace is incomplete"
}

func TestFirstDifferenceOfTraces(t *testing.T) {
	require.Empty(t, firstDifference("a\n"+lastEvent+" 1\n0 timed out", "a\n"+lastEvent+" 1\n1 timed out"))
	require.Equal(t, "line 2 differs:\nb\nc", firstDifference("a\nb\n"+lastEvent, "a\nc\n"+lastEvent))
	require.Contains(t, firstDifference(lastEvent+" 1", lastEvent+" 2"), "line 1 differs")
	require.Equal(t, "a trace is incomplete", firstDifference("a\n", "a\n"))
}
