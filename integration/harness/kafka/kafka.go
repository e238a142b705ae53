// Package kafka runs Apache Kafka as a reference for conformance tests and benchmarks, and as the source of mirrors.
package kafka

import (
	"bufio"
	"context"
	_ "embed" // has the version
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/streamhouse/streamhouse/integration/harness"
)

//go:embed pom.xml
var pom string

// Version returns the version of Apache Kafka that Start runs.
func Version() string {
	_, rest, _ := strings.Cut(pom, "<kafka.version>")
	version, _, _ := strings.Cut(rest, "<")
	return version
}

// The addresses of the first node. SASLAddr supports SCRAM as well as OAUTHBEARER with unsigned tokens.
const (
	PlaintextAddr = "127.0.0.1:29092"
	SASLAddr      = "127.0.0.1:29101"
)

// EnvAddrs is the environment variable that holds the comma-separated addresses of a cluster that kafka.sh has already
// started. Tests that need no special settings reuse that cluster, which saves the startup time on each run.
const EnvAddrs = "STREAMHOUSE_APACHE_KAFKA"

// Start starts three Apache Kafka nodes with the given NAME=VALUE settings and returns their addresses. The nodes stop
// when the test ends or the test process is killed.
func Start(tb testing.TB, settings ...string) []string {
	tb.Helper()
	if addrs := os.Getenv(EnvAddrs); addrs != "" && len(settings) == 0 {
		return strings.Split(addrs, ",")
	}
	return run(tb, tb.TempDir(), settings)
}

// run runs kafka.sh with additional environment variables, and returns the addresses of the nodes.
func run(tb testing.TB, dir string, settings []string, env ...string) []string {
	tb.Helper()
	// The script exits when its stdin is closed. Neither a context nor a signal to the test's process group stops it.
	cmd := exec.CommandContext(context.Background(), script(tb), append([]string{"run", dir}, settings...)...)
	cmd.Env = append(os.Environ(), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		tb.Fatalf("start Apache Kafka: %v", err)
	}
	tb.Cleanup(func() {
		if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
			tb.Errorf("Apache Kafka: %v: %s", err, stderr.String())
		}
	})
	addrs, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		tb.Fatalf("Apache Kafka did not start: %v", err)
	}
	return strings.Split(strings.TrimSpace(addrs), ",")
}

// script returns the path of kafka.sh.
func script(tb testing.TB) string {
	tb.Helper()
	root, err := harness.Root()
	if err != nil {
		tb.Fatal(err)
	}
	return filepath.Join(root, "integration", "harness", "kafka", "kafka.sh")
}
