package simulation

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/buffers"
)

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

// tracePath returns the path for a trace that is kept only if the test fails.
func tracePath(t *testing.T, name string) string {
	t.Helper()
	require.NoError(t, os.MkdirAll(*traceDir, 0o755))
	path, err := filepath.Abs(filepath.Join(*traceDir, fmt.Sprintf("%s-%d.trace", name, os.Getpid())))
	require.NoError(t, err)
	t.Cleanup(func() {
		if !t.Failed() {
			require.NoError(t, os.Remove(path))
		}
	})
	return path
}

// runAndCheck is like runInBubble, for a script that runs in the process of its test.
func runAndCheck(t *testing.T, run func(dir string, trace *Trace) *Result) {
	t.Helper()
	path := tracePath(t, strings.ReplaceAll(t.Name(), "/", "-"))
	if runInBubble(t, memDir(t), path, run); t.Failed() {
		t.Log("trace:", path)
	}
}

// runInBubble calls run in a synctest bubble, writes its trace to path, and reports the violations in its history.
func runInBubble(t *testing.T, dir, path string, run func(dir string, trace *Trace) *Result) *Result {
	t.Helper()
	file, err := os.Create(path)
	require.NoError(t, err)
	buffers.PoisonReleased()
	trace := NewTrace(file)
	stop := startWatchdog(path, trace)
	var result *Result
	synctest.Test(t, func(*testing.T) { result = run(dir, trace) })
	stop()
	report := func(violations []history.Violation) {
		for _, v := range violations {
			trace.Event("checker", "%s", v)
			t.Error(v)
		}
	}
	for _, h := range result.Histories() {
		report(h.Check())
		all, undecided := h.CheckCounts()
		trace.Event("checker", "%d of %d linearizability checks timed out", undecided, all)
	}
	if result.Mirror != nil {
		report(result.Mirror.Check())
	}
	if result.Queues != nil {
		report(result.Queues.Check())
	}
	require.NoError(t, errors.Join(trace.Flush(), file.Close()))
	if result.Err != nil {
		t.Error(result.Err)
	}
	return result
}
