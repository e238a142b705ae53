package dev

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

// The test binary doubles as a fake node, which serves /ready until it receives SIGTERM.
func TestMain(m *testing.M) {
	if mode := os.Getenv("DEV_TEST_NODE"); mode != "" {
		os.Exit(fakeNode(mode))
	}
	goleak.VerifyTestMain(m)
}

func flagValue(args []string, name string) string {
	if i := slices.Index(args, "--"+name); i >= 0 && i+1 < len(args) {
		return args[i+1]
	}
	return ""
}

func fakeNode(mode string) int {
	fmt.Println(strings.Join(os.Args[1:], " "))
	if mode == "broken" && flagValue(os.Args, "node-id") == "n2" {
		fmt.Println("this is why")
		return 3
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/ready", func(w http.ResponseWriter, _ *http.Request) {
		if mode == "unready" {
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = fmt.Fprint(w, `{"status":"not_ready","reason":"no leader"}`)
		}
	})
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if mode == "stubborn" {
		signal.Ignore(syscall.SIGTERM)
	}
	s := &http.Server{Addr: flagValue(os.Args, "http-addr"), Handler: mux}
	go func() {
		if err := s.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
			fmt.Fprintln(os.Stderr, err)
		}
	}()
	<-ctx.Done()
	return 0
}

// freePorts returns the first of n consecutive free ports below the ephemeral range.
func freePorts(t *testing.T, n int) int {
	t.Helper()
	for range 100 {
		first, err := net.Listen("tcp", loopback(10000+rand.IntN(1900)))
		if err != nil {
			continue
		}
		held, base := []net.Listener{first}, first.Addr().(*net.TCPAddr).Port
		for i := 1; i < n && base+n < 65536; i++ {
			l, err := net.Listen("tcp", loopback(base+i))
			if err != nil {
				break
			}
			held = append(held, l)
		}
		for _, l := range held {
			require.NoError(t, l.Close())
		}
		if len(held) == n {
			return base
		}
	}
	t.Fatal("no free ports")
	return 0
}

// logRecorder collects the lines passed to Logf.
type logRecorder struct {
	mu    sync.Mutex
	lines []string
}

func (w *logRecorder) logf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, fmt.Sprintf(format, args...))
}

func (w *logRecorder) contains(part string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.lines, func(l string) bool { return strings.Contains(l, part) })
}

func newConfig(t *testing.T, mode string, w *logRecorder) Config {
	t.Helper()
	t.Setenv("DEV_TEST_NODE", mode)
	base := freePorts(t, 12)
	return Config{
		Binary: os.Args[0], Nodes: 3, Dir: t.TempDir(), GRPCPort: base, HTTPPort: base + 3, RaftPort: base + 6, GossipPort: base + 9,
		ReadyTimeout: 20 * time.Second, StopTimeout: 20 * time.Second, Logf: w.logf,
	}
}

func newCluster(t *testing.T, cfg Config) *Cluster {
	t.Helper()
	c, err := New(cfg)
	require.NoError(t, err)
	return c
}

func TestRunStopsOnCancel(t *testing.T) {
	var w logRecorder
	cfg := newConfig(t, "ok", &w)
	cfg.ServerArgs = []string{"--log-level", "debug"}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var pids []int
	err := newCluster(t, cfg).Run(ctx, func(_ context.Context, nodes []*Node) error {
		for _, n := range nodes {
			pids = append(pids, n.PID)
		}
		cancel()
		return nil
	})
	require.NoError(t, err)
	require.Len(t, pids, 3)
	for _, pid := range pids {
		require.Error(t, syscall.Kill(pid, 0), "the node is still running")
	}
	log, err := os.ReadFile(filepath.Join(cfg.Dir, "n2.log"))
	require.NoError(t, err)
	require.Equal(t, fmt.Sprintf("server --node-id n2 --data-dir %[1]s/n2 --grpc-addr %[2]s --http-addr %[3]s --http-api --raft-addr %[4]s --gossip-addr %[5]s"+
		" --object-store file://%[1]s/objects --bootstrap-expect 3 --undelete-window 1h --join %[6]s,%[7]s --log-level debug\n",
		cfg.Dir, loopback(cfg.GRPCPort+1), loopback(cfg.HTTPPort+1), loopback(cfg.RaftPort+1), loopback(cfg.GossipPort+1),
		loopback(cfg.GossipPort), loopback(cfg.GossipPort+2)), string(log))
}

func TestKilledNodesAreNotRestarted(t *testing.T) {
	var w logRecorder
	c := newCluster(t, newConfig(t, "ok", &w))
	ready := make(chan []*Node, 1)
	done := make(chan error, 1)
	go func() {
		done <- c.Run(t.Context(), func(_ context.Context, nodes []*Node) error {
			ready <- nodes
			return nil
		})
	}()
	nodes := <-ready
	for i, n := range nodes {
		require.NoError(t, syscall.Kill(n.PID, syscall.SIGKILL))
		require.Eventually(t, func() bool {
			return w.contains(fmt.Sprintf("node n%d (pid %d) exited: signal: killed", i+1, n.PID))
		}, 10*time.Second, 10*time.Millisecond)
		if i < 2 {
			require.Empty(t, done, "the other nodes keep running")
		}
	}
	require.ErrorContains(t, <-done, "all nodes have exited")
}

func TestKilledNodeRestartsOnRequest(t *testing.T) {
	var w logRecorder
	cfg := newConfig(t, "ok", &w)
	restart := make(chan os.Signal)
	cfg.Restart, cfg.RestartHint = restart, "press Enter"
	c := newCluster(t, cfg)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() {
		done <- c.Run(ctx, func(_ context.Context, nodes []*Node) error { return syscall.Kill(nodes[0].PID, syscall.SIGKILL) })
	}()
	require.Eventually(t, func() bool {
		return w.contains("http://" + loopback(cfg.HTTPPort+1) + "/ui/\n  to start n1 again, press Enter")
	}, time.Minute, 10*time.Millisecond, "the message names the console of a node that still runs")

	logPath := filepath.Join(cfg.Dir, "n1.log")
	require.NoError(t, errors.Join(os.Remove(logPath), os.Mkdir(logPath, 0o755)))
	restart <- syscall.SIGUSR1
	require.Eventually(t, func() bool { return w.contains("to retry, press Enter") }, time.Minute, 10*time.Millisecond,
		"a failed restart does not stop the cluster")
	require.NoError(t, os.Remove(logPath))
	restart <- syscall.SIGUSR1
	require.Eventually(t, func() bool { return c.probeReady(ctx, c.nodes[0]) == "" }, time.Minute, 10*time.Millisecond)
	cancel()
	require.NoError(t, <-done)
	require.False(t, w.contains("node n2 restarted"))
}

func TestRunFails(t *testing.T) {
	noop := func(context.Context, []*Node) error { return nil }
	t.Run("a node exits immediately", func(t *testing.T) {
		err := newCluster(t, newConfig(t, "broken", new(logRecorder))).Run(t.Context(), noop)
		require.ErrorContains(t, err, "node n2 exited before the cluster was ready: exit status 3")
		require.ErrorContains(t, err, "this is why")
	})
	t.Run("never ready", func(t *testing.T) {
		cfg := newConfig(t, "unready", new(logRecorder))
		cfg.ReadyTimeout = 5 * time.Second
		require.ErrorContains(t, newCluster(t, cfg).Run(t.Context(), noop), "n3: no leader (log: ")
	})
	t.Run("does not stop", func(t *testing.T) {
		cfg := newConfig(t, "stubborn", new(logRecorder))
		cfg.StopTimeout = 200 * time.Millisecond
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err := newCluster(t, cfg).Run(ctx, func(context.Context, []*Node) error { cancel(); return nil })
		require.EqualError(t, err, "nodes n1, n2, n3 did not stop within 200ms and were killed")
	})
	t.Run("a port is in use", func(t *testing.T) {
		cfg := newConfig(t, "ok", new(logRecorder))
		l, err := net.Listen("tcp", loopback(cfg.RaftPort+1))
		require.NoError(t, err)
		defer func() { require.NoError(t, l.Close()) }()
		require.EqualError(t, newCluster(t, cfg).Run(t.Context(), noop), "address "+loopback(cfg.RaftPort+1)+" for node n2 is in use; stop the program that listens on it or choose another --raft-port")
	})
	t.Run("the directory holds a larger cluster", func(t *testing.T) {
		cfg := newConfig(t, "ok", new(logRecorder))
		require.NoError(t, os.Mkdir(filepath.Join(cfg.Dir, "n4"), 0o755))
		require.ErrorContains(t, newCluster(t, cfg).Run(t.Context(), noop), "holds a cluster with more nodes")
	})
}

func TestValidate(t *testing.T) {
	ok := Config{Nodes: 3, Dir: "d", GRPCPort: 1000, HTTPPort: 2000, RaftPort: 3000, GossipPort: 4000}
	require.NoError(t, ok.Validate())
	for want, change := range map[string]func(*Config){
		"--nodes 0: must be between 1 and 32":                       func(c *Config) { c.Nodes = 0 },
		`--host "all": must be an IP address, such as 0.0.0.0`:      func(c *Config) { c.Host = "all" },
		"--data-dir: must not be empty":                             func(c *Config) { c.Dir = "" },
		"--http-port 65534: all ports must be between 1 and 65535":  func(c *Config) { c.HTTPPort = 65534 },
		"--raft-port 1998: port 2000 is also used by --http-port":   func(c *Config) { c.RaftPort = 1998 },
		"--gossip-port 1002: port 1002 is also used by --grpc-port": func(c *Config) { c.GossipPort = 1002 },
	} {
		c := ok
		change(&c)
		require.EqualError(t, c.Validate(), want)
	}
}

func TestOnlyASingleNodeStartsGroupsImmediately(t *testing.T) {
	for nodes, want := range map[int]string{1: "0s", 3: ""} {
		c := Config{Nodes: nodes}
		require.Equal(t, want, flagValue(c.serverArgs(c.nodes()[0], c.nodes()), "group-initial-delay"))
	}
}

func TestTrashLastsAnHourUnlessTheUserChooses(t *testing.T) {
	window := func(args ...string) string {
		c := Config{Nodes: 1, ServerArgs: args}
		return flagValue(c.serverArgs(c.nodes()[0], c.nodes()), "undelete-window")
	}
	require.Equal(t, "1h", window())
	require.Equal(t, "2h", window("--undelete-window", "2h"))
	require.Empty(t, window("--purge-within=1m"), "a longer window would delay that deadline")
	t.Setenv("STREAMHOUSE_UNDELETE_WINDOW", "0")
	require.Empty(t, window())
}

func TestASingleNodeIgnoresTheVariableThatJoinsAnotherCluster(t *testing.T) {
	c := Config{Nodes: 1}
	nodes := c.nodes()
	args := c.serverArgs(nodes[0], nodes)
	require.Equal(t, []string{"--join", ""}, args[len(args)-2:])
}
