package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/samplelogs"
)

// devAddrs are the addresses on which `make dev` listens. The first three are the gRPC addresses.
var devAddrs = []string{
	"127.0.0.1:50051", "127.0.0.1:50052", "127.0.0.1:50053", "127.0.0.1:8080", "127.0.0.1:8081", "127.0.0.1:8082",
	"127.0.0.1:7000", "127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7946", "127.0.0.1:7947", "127.0.0.1:7948",
	"127.0.0.1:9092", "127.0.0.1:9094", "127.0.0.1:9096",
}

// In a fresh clone, `make dev` starts a cluster. Log files that are produced through the first node can be read back
// byte for byte through every node, and are still intact after a restart. The commands in the README and the tutorial
// print what those pages show.
func TestMakeDevAndTutorial(t *testing.T) {
	logs := samplelogs.Write(t)
	clone := freshClone(t)
	build := exec.CommandContext(t.Context(), "make", "build")
	build.Dir = clone
	require.NoError(t, build.Run())
	bin := filepath.Join(clone, "bin", "streamhouse")
	requireNoUnusedMethods(t, bin)
	run(t, nil, filepath.Join(clone, "tools", "kafkaclients.sh"), "kcat", "curl")
	// Check the ports as late as possible, because an outgoing connection can use one as its source port at any time.
	harness.RequireFree(t, devAddrs...)
	session := &manualSession{clone: clone, dev: startDev(t, clone)}
	requireBalancedLeaders(t, bin)

	for i, path := range logs {
		topic := strings.TrimSuffix(filepath.Base(path), ".log")
		want, err := os.ReadFile(path)
		require.NoError(t, err)
		run(t, nil, bin, "topic", "create", topic, "--partitions", "1", "--addr", devAddrs[0])
		if i%2 == 0 {
			run(t, nil, bin, "produce", topic, "--file", path, "--addr", devAddrs[0])
		} else {
			run(t, want, bin, "produce", topic, "--addr", devAddrs[0])
		}
		for _, addr := range devAddrs[:3] {
			got := run(t, nil, bin, "consume", topic, "--from", "beginning", "-o", "value", "--addr", addr)
			require.Truef(t, bytes.Equal(want, got), "%s read through %s differs: got %d bytes, want %d", topic, addr, len(got), len(want))
		}
	}

	session.follow(t, "README.md")
	firstDev := session.dev
	session.follow(t, "docs/start.md")
	require.NotSame(t, firstDev, session.dev, "the tutorial must restart the cluster")

	requireBalancedLeaders(t, bin)
	for _, path := range logs {
		want, err := os.ReadFile(path)
		require.NoError(t, err)
		got := run(t, nil, bin, "consume", strings.TrimSuffix(filepath.Base(path), ".log"), "--from", "beginning", "-o", "value", "--addr", devAddrs[1])
		require.True(t, bytes.Equal(want, got), path)
	}
	stopDev(t, session.dev)
}

// requireBalancedLeaders checks that each node leads two of the six shards, so that no leader is about to move.
func requireBalancedLeaders(t *testing.T, bin string) {
	t.Helper()
	var status struct {
		Shards []struct {
			Leader string `json:"leader"`
		} `json:"shards"`
	}
	require.NoError(t, json.Unmarshal(run(t, nil, bin, "cluster", "status", "-o", "json"), &status))
	leaders := make(map[string]int)
	for _, sh := range status.Shards {
		leaders[sh.Leader]++
	}
	require.Equal(t, map[string]int{"n1": 2, "n2": 2, "n3": 2}, leaders)
}

// freshClone copies the work tree, without the files that Git ignores, to a temporary directory.
func freshClone(t *testing.T) string {
	t.Helper()
	root, err := harness.Root()
	require.NoError(t, err)
	dir := t.TempDir()
	list := exec.CommandContext(t.Context(), "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	list.Dir = root
	out, err := list.Output()
	require.NoError(t, err)
	for name := range strings.SplitSeq(strings.TrimRight(string(out), "\x00"), "\x00") {
		from, to := filepath.Join(root, name), filepath.Join(dir, name)
		info, err := os.Stat(from)
		if errors.Is(err, os.ErrNotExist) {
			continue // The file was deleted, but the deletion is not staged yet.
		}
		require.NoError(t, err)
		require.NoError(t, os.MkdirAll(filepath.Dir(to), 0o700))
		if target, err := os.Readlink(from); err == nil {
			require.NoError(t, os.Symlink(target, to))
			continue
		}
		content, err := os.ReadFile(from)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(to, content, info.Mode()))
	}
	return dir
}

// startDev runs `make dev` in dir and waits until the cluster is ready.
func startDev(t *testing.T, dir string) *harness.Process {
	t.Helper()
	// Use a new log file for each start, so that the previous run's "cluster ready" line is not matched.
	logDir, err := os.MkdirTemp(t.ArtifactDir(), "dev-") //nolint:usetesting // the log must outlive a failed test
	require.NoError(t, err)
	logPath := filepath.Join(logDir, "dev.log")
	p := harness.Start(t, harness.Command{
		Name: "make dev", Path: "make", Args: []string{"dev"}, Dir: dir, LogPath: logPath,
	})
	harness.Eventually(t, 3*time.Minute, "the cluster is ready", func(context.Context) error {
		if !p.Running() {
			t.Fatalf("make dev exited:\n%s", p.LogTail())
		}
		if !strings.Contains(p.Log(), "cluster ready") {
			return fmt.Errorf("the output of make dev so far:\n%s", p.LogTail())
		}
		return nil
	})
	return p
}

// stopDev sends SIGINT to the process group, as Ctrl-C does, and checks that the ports are released.
func stopDev(t *testing.T, p *harness.Process) {
	t.Helper()
	require.NoError(t, syscall.Kill(-p.PID(), syscall.SIGINT))
	select {
	case <-p.Done():
	case <-time.After(40 * time.Second):
		t.Fatal("make dev did not exit after SIGINT")
	}
	harness.RequireFree(t, devAddrs...)
}

// run runs a command that must succeed and returns its stdout.
func run(t *testing.T, stdin []byte, path string, args ...string) []byte {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = harness.ChildEnv()
	cmd.Stdin = bytes.NewReader(stdin)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	require.NoErrorf(t, cmd.Run(), "%s %s: %s", filepath.Base(path), strings.Join(args, " "), &stderr)
	return stdout.Bytes()
}

// requireNoUnusedMethods checks that the linker removed the S3 operations that the server never calls. A single reachable
// use of text/template or reflect.Value.Method prevents that, and makes the binary about a quarter larger.
func requireNoUnusedMethods(t *testing.T, binary string) {
	t.Helper()
	symbols, err := exec.CommandContext(t.Context(), "go", "tool", "nm", binary).Output()
	require.NoError(t, err)
	linked := regexp.MustCompile(`s3\.\(\*Client\)\.(PutObject|CreateBucket)\b`).FindAllString(string(symbols), -1)
	require.Contains(t, linked, "s3.(*Client).PutObject")
	require.NotContains(t, linked, "s3.(*Client).CreateBucket", "to find the cause, search the output of -ldflags=-dumpdep for ReflectMethod")
}
