package vitals

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCrashesCountUntilGracefulShutdown(t *testing.T) {
	path := filepath.Join(t.TempDir(), "running.json")
	start := func() []time.Time {
		crashes, err := recordStart(path)
		require.NoError(t, err)
		require.True(t, slices.IsSortedFunc(crashes, time.Time.Compare))
		return crashes
	}
	require.NoError(t, RecordShutdown(path), "a node can stop before it has recorded its start")
	for want := range maxCrashes + 2 {
		require.Len(t, start(), min(want, maxCrashes))
	}
	require.NoError(t, RecordShutdown(path))
	require.Empty(t, start())

	require.NoError(t, os.WriteFile(path, []byte(`{"crashes":["2`), 0o600))
	require.Len(t, start(), 1, "a corrupt file loses only the earlier crashes")

	require.NoError(t, os.WriteFile(path, []byte(`{"crashes":["2001-01-01T00:00:00Z","2999-01-01T00:00:00Z"]}`), 0o600))
	require.Len(t, start(), 2, "a crash in the future does not count")
}

func TestCrashCountsOnFullDisk(t *testing.T) {
	path := filepath.Join(t.TempDir(), "running.json")
	_, err := recordStart(path)
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(path+".tmp", 0o700)) // The next write fails.
	crashes, err := recordStart(path)
	require.Error(t, err)
	require.Len(t, crashes, 1)
}
