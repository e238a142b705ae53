// Package install installs pinned releases of other projects' clients into the user's cache directory, once.
package install

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// CachedDir returns the cache directory for the given inputs. If the directory does not exist, CachedDir calls build to
// fill it. The directory is renamed into place only when it is complete, so an interrupted or concurrent run leaves no
// partial entry.
func CachedDir(tb testing.TB, name string, inputs []string, build func(dir string)) string {
	tb.Helper()
	root, err := os.UserCacheDir()
	require.NoError(tb, err)
	root = filepath.Join(root, "streamhouse", "kafka-matrix")
	hash := sha256.Sum256([]byte(strings.Join(inputs, "\x00")))
	dir := filepath.Join(root, fmt.Sprintf("%s-%x", name, hash[:6]))
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	require.NoError(tb, os.MkdirAll(root, 0o750))
	partial, err := os.MkdirTemp(root, "partial-") //nolint:usetesting // it must be on the cache's file system
	require.NoError(tb, err)
	defer func() { _ = os.RemoveAll(partial) }()
	build(partial)
	if err := os.Rename(partial, dir); err != nil {
		require.DirExists(tb, dir, "rename failed, and no concurrent run has installed it: %v", err)
	}
	return dir
}

// Run runs a step of an installation in dir, with env added to the environment.
func Run(tb testing.TB, dir string, env []string, command ...string) {
	tb.Helper()
	cmd := exec.CommandContext(tb.Context(), command[0], command[1:]...) //nolint:gosec // The tests choose the command.
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	require.NoError(tb, err, "%s\n%s", strings.Join(command, " "), out)
}

// Pip installs Python packages into a directory of their own. It returns an interpreter, and the directory for
// PYTHONPATH. All installations share one virtual environment, which contains the codec libraries.
func Pip(tb testing.TB, name string, packages ...string) (python, dir string) {
	tb.Helper()
	interpreter, python := pythonEnvironment(tb)
	return python, CachedDir(tb, name, append([]string{interpreter}, packages...), func(dir string) {
		command := []string{python, "-m", "pip", "install", "--quiet", "--no-compile", "--only-binary", ":all:", "--target", dir}
		Run(tb, dir, nil, append(command, packages...)...)
	})
}

// pythonCodecs are the compression libraries that kafka-python and aiokafka use if they are installed. lz4 has no
// wheel for Python 3.15, so pip compiles it.
var pythonCodecs = []string{"cramjam==2.16.0", "lz4==4.4.5", "python-snappy==0.7.3", "zstandard==0.26.0"}

// pipMu serializes the creation of the virtual environment that all Python clients share.
var pipMu sync.Mutex

// pythonEnvironment returns a cache key that identifies the system's Python interpreter, and the path of the
// interpreter in the shared virtual environment.
func pythonEnvironment(tb testing.TB) (interpreter, python string) {
	tb.Helper()
	pipMu.Lock()
	defer pipMu.Unlock()
	out, err := exec.CommandContext(tb.Context(), "python3", "-c", "import sys; print(sys.executable, sys.version)").Output()
	require.NoError(tb, err)
	venv := CachedDir(tb, "python", append([]string{string(out)}, pythonCodecs...), func(dir string) {
		Run(tb, dir, nil, "python3", "-m", "venv", ".")
		Run(tb, dir, nil, append([]string{filepath.Join(dir, "bin", "python"), "-m", "pip", "install", "--quiet"}, pythonCodecs...)...)
	})
	return string(out), filepath.Join(venv, "bin", "python")
}

// Npm installs Node.js packages into a directory of their own, and returns the directory for NODE_PATH.
func Npm(tb testing.TB, name string, packages ...string) string {
	tb.Helper()
	return filepath.Join(CachedDir(tb, name, packages, func(dir string) {
		Run(tb, dir, nil, append([]string{"npm", "install", "--prefix", ".", "--no-audit", "--no-fund", "--ignore-scripts"}, packages...)...)
	}), "node_modules")
}
