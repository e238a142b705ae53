package benchmarks

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// figure identifies one value of a sample.
type figure int

const (
	mbPerSecond  figure = iota
	nodeCPU             // s/GB
	compilerCPU         // s/GB, the part of nodeCPU that JIT compilers use
	storeCPU            // s/GB
	clientCPU           // s/GB, including the relays
	nodeFaults          // page faults per GB
	nodeSwitches        // context switches per GB
	nodeMemory          // resident MB at the end
	endToEndP99         // ms, only at a fixed rate
	figureCount
)

// sample holds the speed and the costs of one measurement.
type sample [figureCount]float64

type samples []sample

func (s samples) of(f figure) []float64 { return s.scaled(f, 1) }

func (s samples) scaled(f figure, factor float64) []float64 {
	values := make([]float64, len(s))
	for i := range s {
		values[i] = s[i][f] * factor
	}
	return values
}

// compilerPercent returns the share of the JIT compilers in the CPU time of the nodes.
func (s samples) compilerPercent() float64 {
	return 100 * median(s.of(compilerCPU)) / median(s.of(nodeCPU))
}

// measure calls work, which writes or reads the given number of bytes.
func (s *system) measure(b *testing.B, size int64, work func()) sample {
	b.Helper()
	sum := func(pids []int, read func(*testing.B, int) float64) (total float64) {
		for _, pid := range pids {
			total += read(b, pid)
		}
		return total
	}
	cpu := func(b *testing.B, pid int) float64 { b.Helper(); return cpuClock(b, pid).Seconds() }
	counters := func() sample {
		return sample{
			nodeCPU: sum(s.pids, cpu), compilerCPU: sum(s.pids, compilerSeconds), nodeFaults: sum(s.pids, pageFaults),
			nodeSwitches: sum(s.pids, contextSwitches), storeCPU: sum(s.storePIDs, cpu), clientCPU: cpu(b, os.Getpid()),
		}
	}
	run := func() sample {
		before, start := counters(), time.Now()
		work()
		took, m := time.Since(start), counters()
		for f := range m {
			m[f] = (m[f] - before[f]) / float64(size) * 1e9
		}
		m[mbPerSecond], m[nodeMemory] = float64(size)/took.Seconds()/1e6, sum(s.pids, residentMB)
		return m
	}
	if s.cluster != nil {
		run = profiled(b, s.cluster, run)
	}
	return run()
}

// The positions of fields in /proc/PID/stat, counted from the field after the name.
const (
	statMinorFaults, statMajorFaults = 7, 9
	statUserTicks, statSystemTicks   = 11, 12
)

func sumStatFields(b *testing.B, stat []byte, positions ...int) (sum float64) {
	b.Helper()
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	for _, i := range positions {
		n, err := strconv.ParseFloat(fields[i], 64)
		require.NoError(b, err)
		sum += n
	}
	return sum
}

func pageFaults(b *testing.B, pid int) float64 {
	b.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	require.NoError(b, err)
	return sumStatFields(b, stat, statMinorFaults, statMajorFaults)
}

// compilerSeconds returns the CPU time of a JVM's compiler threads, or 0 for another process.
func compilerSeconds(b *testing.B, pid int) (seconds float64) {
	b.Helper()
	const ticksPerSecond = 100
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	require.NoError(b, err)
	for _, thread := range threads {
		// The read fails if the thread has just exited.
		if stat, err := os.ReadFile(thread); err == nil && bytes.Contains(stat, []byte(" CompilerThre")) {
			seconds += sumStatFields(b, stat, statUserTicks, statSystemTicks) / ticksPerSecond
		}
	}
	return seconds
}

// contextSwitches returns the voluntary and involuntary context switches of the current threads of a process.
func contextSwitches(b *testing.B, pid int) (sum float64) {
	b.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	require.NoError(b, err)
	for _, thread := range threads {
		status, _ := os.ReadFile(thread) // The read fails if the thread has just exited.
		for line := range strings.Lines(string(status)) {
			if _, count, ok := strings.Cut(line, "voluntary_ctxt_switches:"); ok {
				n, err := strconv.ParseFloat(strings.TrimSpace(count), 64)
				require.NoError(b, err)
				sum += n
			}
		}
	}
	return sum
}

// interleave measures each side once per round, and returns the results by side. Each round starts with another side.
func interleave[T any](b *testing.B, rounds int, sides ...func() T) [][]T {
	b.Helper()
	results := make([][]T, len(sides))
	for b.Loop() {
		for round := range fullOrShort(rounds, 1) {
			for i := range sides {
				side := (round + i) % len(sides)
				results[side] = append(results[side], sides[side]())
			}
		}
	}
	return results
}
