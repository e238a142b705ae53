package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// After an upgrade of Go, the simulation would otherwise stop replaying with only a warning.
func TestPatchesApplyToTheInstalledRuntime(t *testing.T) {
	source, _, err := locateSource(t.Context())
	require.NoError(t, err)
	_, err = patch(source)
	require.NoError(t, err)
}

func TestChangedRuntimeIsReported(t *testing.T) {
	source := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(source, "runtime"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(source, "runtime", "rand.go"), []byte("package runtime"), 0o600))
	_, err := patch(source)
	require.ErrorContains(t, err, "runtime/rand.go contains")
}
