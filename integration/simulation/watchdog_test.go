package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/pprof"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A stuck simulation terminates the process, and leaves its trace and a goroutine dump for debugging.
func TestWatchdogWritesTraceAndGoroutineDump(t *testing.T) {
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestSimulation$", "-family=log", "-seed=1", "-stuck-timeout=1s", "-traces="+dir, "-memory="+t.TempDir())
	out, err := cmd.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "simulation did not finish within 1s")
	for pattern, text := range map[string]string{"*.trace": "seed 1: ", "*.goroutines": "simulation.Run("} {
		files, err := filepath.Glob(filepath.Join(dir, pattern))
		require.NoError(t, err)
		require.Len(t, files, 1)
		b, err := os.ReadFile(files[0])
		require.NoError(t, err)
		require.Contains(t, string(b), text)
	}
}

const goroutinesSuffix = ".goroutines"

// startWatchdog terminates the process if a synctest bubble takes too long, because a bubble whose clock is blocked
// never finishes. Before that, the watchdog flushes the trace and writes a goroutine dump next to the trace file. The
// returned function stops the watchdog.
func startWatchdog(path string, trace *Trace) (stop func()) {
	timer := time.AfterFunc(*stuckTimeout, func() {
		goroutines := path + goroutinesSuffix
		var stacks bytes.Buffer
		err := errors.Join(pprof.Lookup("goroutine").WriteTo(&stacks, 2), os.WriteFile(goroutines, stacks.Bytes(), 0o644), trace.Flush())
		panic(fmt.Sprintf("simulation did not finish within %s: trace: %s, goroutines: %s, %v", *stuckTimeout, path, goroutines, err))
	})
	return func() { timer.Stop() }
}
