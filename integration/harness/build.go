package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Environment variables that control the tests.
const (
	// EnvBinary names a server binary to test instead of building one.
	EnvBinary = "STREAMHOUSE_BINARY"
	// EnvRace, if set to 1, builds the server with the race detector.
	EnvRace = "STREAMHOUSE_RACE"
	// EnvNightly, if set to 1, enables the long versions of the tests.
	EnvNightly = "STREAMHOUSE_NIGHTLY"
)

// Nightly reports whether the long versions of the tests are enabled.
func Nightly() bool { return os.Getenv(EnvNightly) == "1" }

// Repeat returns n in a nightly run, and 1 otherwise.
func Repeat(n int) int {
	if Nightly() {
		return n
	}
	return 1
}

// Root returns the root of the repository.
var Root = sync.OnceValues(func() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && strings.HasPrefix(string(mod), "module github.com/streamhouse/streamhouse\n") {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", errors.New("cannot find the repository's go.mod in any parent directory")
		}
		dir = parent
	}
})

var build = struct {
	once sync.Once
	dir  string
	path string
	err  error
}{}

// Main runs the tests and then removes the server binary that they built. Call it from TestMain. Main is also the entry
// point of consumer processes, because StartConsumer re-executes the test binary.
func Main(m *testing.M) {
	if err := transactIfRequested(); err != nil {
		panic(err) // The parent test prints this output if it fails.
	}
	if requested, err := consumeIfRequested(); requested {
		if err != nil {
			panic(err) // The parent test prints this output if it fails.
		}
		return
	}
	defer func() {
		if build.dir != "" {
			_ = os.RemoveAll(build.dir)
		}
	}()
	m.Run()
}

// Binary returns the path of the streamhouse binary, which it builds on the first call.
func Binary(tb testing.TB) string {
	tb.Helper()
	build.once.Do(func() { build.path, build.err = buildServer() })
	if build.err != nil {
		tb.Fatalf("build the server: %v", build.err)
	}
	return build.path
}

func buildServer() (string, error) {
	if p := os.Getenv(EnvBinary); p != "" {
		return filepath.Abs(p)
	}
	root, err := Root()
	if err != nil {
		return "", err
	}
	if build.dir, err = os.MkdirTemp("", "streamhouse-build-"); err != nil {
		return "", err
	}
	path := filepath.Join(build.dir, "streamhouse")
	// Go skips the link, which takes ten seconds, if its output is up to date, so start from what `make build` has built.
	// Building in bin/ instead would let a mutant or a concurrent build replace the binary of a running test.
	if built, err := os.ReadFile(filepath.Join(root, "bin", "streamhouse")); err == nil {
		if err := os.WriteFile(path, built, 0o700); err != nil {
			return "", err
		}
	}
	args := []string{"build", "-o", path}
	if os.Getenv(EnvRace) == "1" {
		args = append(args, "-race")
	}
	cmd := exec.CommandContext(context.Background(), "go", append(args, "./cmd/streamhouse")...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return path, nil
}

// ToolPath returns the path of a tool that `make test` installs. It searches the repository's bin directory and then
// PATH, and fails the test if the tool is missing.
func ToolPath(tb testing.TB, name string) string {
	tb.Helper()
	root, err := Root()
	if err != nil {
		tb.Fatal(err)
	}
	p := filepath.Join(root, "bin", name)
	if _, err := os.Stat(p); err == nil {
		return p
	}
	if p, err = exec.LookPath(name); err != nil {
		tb.Fatalf("cannot find %s in bin/ or PATH; run `make test` to install it: %v", name, err)
	}
	return p
}
