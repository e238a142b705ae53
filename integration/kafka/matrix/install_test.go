package matrix_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness/install"
)

// installer installs a release of a client, unless it is cached, and returns the driver that uses it.
type installer func(t *testing.T, r release) driver

// TestInstall fills the cache before TestMatrix starts its cluster, so that compilers do not starve the cluster of CPU.
// It also distinguishes a release that cannot be installed from one that fails the tests.
func TestInstall(t *testing.T) {
	for _, c := range clients {
		for _, r := range c.selected() {
			t.Run(c.name+"-"+r.version, func(t *testing.T) {
				t.Parallel()
				c.install(t, r)
			})
		}
	}
}

func driverPath(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("drivers", name))
	require.NoError(t, err)
	return path
}

func driverSource(t *testing.T, name string) string {
	t.Helper()
	source, err := os.ReadFile(driverPath(t, name))
	require.NoError(t, err)
	return string(source)
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o750))
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
}

// goModule returns an installer that builds a driver in a generated module. This keeps old releases out of this
// repository's go.mod files.
func goModule(pkg, module string) installer {
	const goMod = "module github.com/streamhouse/streamhouse/integration/kafka/matrix/drivers\n\ngo 1.27.0\n\nrequire %s v%s\n"
	return func(t *testing.T, r release) driver {
		t.Helper()
		path := cmp.Or(r.module, module)
		mod := fmt.Sprintf(goMod, path, r.version)
		source := strings.ReplaceAll(driverSource(t, pkg+"/main.go"), module, path)
		cli := driverSource(t, "cli/cli.go")
		dir := install.CachedDir(t, pkg+"-"+r.version, []string{mod, source, cli, runtime.Version()}, func(dir string) {
			src := t.TempDir()
			writeFile(t, filepath.Join(src, "go.mod"), mod)
			writeFile(t, filepath.Join(src, "main.go"), source)
			writeFile(t, filepath.Join(src, "cli", "cli.go"), cli)
			// Disable compiler optimizations, which would take longer than the driver runs.
			install.Run(t, src, []string{"GOWORK=off"}, "go", "build", "-mod=mod", "-gcflags=github.com/...=-N -l -dwarf=false", "-ldflags=-s -w",
				"-o", filepath.Join(dir, "driver"), ".")
		})
		return driver{command: []string{filepath.Join(dir, "driver")}}
	}
}

// maven returns an installer that compiles a driver against a release of kafka-clients.
func maven(source string) installer {
	return func(t *testing.T, r release) driver {
		t.Helper()
		return driver{command: install.Java(t, r.version, driverPath(t, source))}
	}
}

// pip returns an installer that installs each release of a Python package into its own directory.
func pip(script, pkg string) installer {
	return func(t *testing.T, r release) driver {
		t.Helper()
		packages := append([]string{pkg + "==" + r.version}, r.extraPackages...)
		if r.wheelPython != "" {
			packages = append(packages, "--python-version", r.wheelPython)
		}
		python, dir := install.Pip(t, pkg+"-"+r.version, packages...)
		return driver{command: []string{python, driverPath(t, script)}, env: []string{"PYTHONPATH=" + dir}}
	}
}

// npm returns an installer for a Node.js package and its plug-ins.
func npm(script, pkg string, plugins ...string) installer {
	return func(t *testing.T, r release) driver {
		t.Helper()
		packages := append([]string{pkg + "@" + r.version}, plugins...)
		modules := install.Npm(t, pkg+"-"+r.version, packages...)
		return driver{command: []string{"node", driverPath(t, script)}, env: []string{"NODE_PATH=" + modules}}
	}
}
