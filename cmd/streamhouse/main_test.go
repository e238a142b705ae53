package main

import (
	"bytes"
	"context"
	"flag"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/profile"
)

var updateGolden = flag.Bool("update", false, "rewrite the golden files")

func TestMain(m *testing.M) {
	flag.Parse()
	for _, kv := range os.Environ() {
		if name, _, _ := strings.Cut(kv, "="); strings.HasPrefix(name, "STREAMHOUSE_") {
			_ = os.Unsetenv(name) // do not inherit the developer's settings
		}
	}
	_ = os.Setenv(profile.EnvFile, filepath.Join("testdata", "no-profiles.yaml")) // nor the developer's profiles
	goleak.VerifyTestMain(m)
}

// result is the result of one command line.
type result struct {
	code           int
	stdout, stderr string
}

func runWith(ctx context.Context, args ...string) result {
	var out, stderr bytes.Buffer
	code := run(ctx, args, strings.NewReader(""), &out, &stderr)
	return result{code, out.String(), stderr.String()}
}

// shell runs command lines against an in-memory cluster.
type shell struct {
	t       *testing.T
	cluster *clienttest.Cluster
	node    *clienttest.Node
	flags   []string                                        // appended to every command line
	dial    func(context.Context, string) (net.Conn, error) // nil on the real clock
}

// newShell returns a shell for a new cluster that has the given single-partition topics.
func newShell(t *testing.T, topics ...string) *shell {
	t.Helper()
	s := &shell{t: t, cluster: clienttest.New()}
	s.node = s.cluster.Start(t)
	t.Setenv("STREAMHOUSE_ADDR", s.node.Addr())
	for _, topic := range topics {
		s.ok("", "topic", "create", topic)
	}
	return s
}

// newParallelShell marks a slow test as parallel and returns a shell for it. The shell passes --addr, because a
// parallel test cannot set environment variables.
func newParallelShell(t *testing.T) *shell {
	t.Helper()
	t.Parallel()
	s := &shell{t: t, cluster: clienttest.New()}
	s.node = s.cluster.Start(t)
	s.flags = []string{"--addr", s.node.Addr()}
	return s
}

// testVirtual runs a test on a virtual clock. It serves the node without a socket, because a goroutine that waits for a
// socket stops that clock.
func testVirtual(t *testing.T, test func(*testing.T, *shell)) {
	t.Helper()
	s := newShell(t)
	synctest.Test(t, func(t *testing.T) {
		l, server := bufconn.Listen(1<<20), grpc.NewServer(grpc.WaitForHandlers(true))
		streamhousev1.RegisterStreamHouseServiceServer(server, s.node)
		streamhousev1.RegisterClusterServiceServer(server, s.node)
		go func() { _ = server.Serve(l) }()
		t.Cleanup(server.Stop)
		s.t, s.dial = t, func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }
		test(t, s)
	})
}

// execute is like the function run, but uses the shell's flags and connections.
func (s *shell) execute(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := newApp(stdin, stdout, stderr)
	a.dial = s.dial
	if s.dial == nil {
		a.lookupTimeout = time.Minute
	}
	return a.execute(ctx, append(args, s.flags...))
}

func (s *shell) run(stdin string, args ...string) result {
	s.t.Helper()
	var out, stderr bytes.Buffer
	code := s.execute(s.t.Context(), args, strings.NewReader(stdin), &out, &stderr)
	// The shell sets the address in the environment, so every change names the cluster, which the tests of the rules
	// cover.
	if cmd, _, err := (&app{}).rootCommand().Find(args); err == nil && s.node != nil && s.flags == nil {
		if r, _ := ruleOf(cmd); r.effect == changes {
			return result{code, out.String(), strings.Replace(stderr.String(), s.clusterLine(), "", 1)}
		}
	}
	return result{code, out.String(), stderr.String()}
}

// ok runs a command line that must succeed and returns its stdout.
func (s *shell) ok(stdin string, args ...string) string {
	s.t.Helper()
	r := s.run(stdin, args...)
	require.Equal(s.t, exitOK, r.code, r.stderr)
	return r.stdout
}

// write produces a record with a timestamp at the start of 2026.
func (s *shell) write(topic string, r client.Record) {
	s.t.Helper()
	c, err := client.New(client.Config{Addrs: []string{s.node.Addr()}})
	require.NoError(s.t, err)
	p, err := client.NewProducer(c, client.ProducerConfig{})
	require.NoError(s.t, err)
	r.Topic = topic
	if r.Timestamp.IsZero() {
		r.Timestamp = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	ctx := context.WithoutCancel(s.t.Context()) // A hook of the node may still be writing when the test returns.
	require.NoError(s.t, p.ProduceSync(ctx, &r))
	require.NoError(s.t, p.Close(ctx))
	require.NoError(s.t, c.Close())
}

// golden compares got with a file in testdata.
func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *updateGolden {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
		return
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got, "run: go test ./cmd/streamhouse -update")
}

// everyCommand returns the root command and all its descendants.
func everyCommand() []*cobra.Command {
	all := []*cobra.Command{(&app{}).rootCommand()}
	for i := 0; i < len(all); i++ { // depth-first; the slice grows during the loop
		all = slices.Insert(all, i+1, all[i].Commands()...)
	}
	return slices.DeleteFunc(all, func(cmd *cobra.Command) bool { return cmd.Name() == "help" })
}

// Scripts and manuals quote the help text, so it must not change by accident.
func TestHelp(t *testing.T) {
	for _, cmd := range everyCommand() {
		path := strings.Fields(cmd.CommandPath())
		name := strings.Join(path, "-")
		t.Run(name, func(t *testing.T) {
			r := runWith(t.Context(), append(path[1:], "--help")...)
			require.Equal(t, exitOK, r.code)
			require.Empty(t, r.stderr)
			golden(t, "help/"+name+".txt", r.stdout)
		})
	}
}

// Every command must be usable with nothing but its --help.
func TestHelpIsComplete(t *testing.T) {
	for _, cmd := range everyCommand() {
		require.Regexp(t, `^[A-Z][^\n]*[^.]$`, cmd.Short, cmd.CommandPath())
		require.GreaterOrEqual(t, len(cmd.Long), len(cmd.Short), "%s needs a description", cmd.CommandPath())
		require.Contains(t, cmd.Example, "streamhouse ", cmd.CommandPath())
		for line := range strings.Lines(cmd.Long + "\n" + cmd.Example) {
			require.LessOrEqual(t, len(line), 110, "%s: %s", cmd.CommandPath(), line)
		}
	}
}

func TestUsageErrors(t *testing.T) {
	for line, want := range map[string]string{
		"frobnicate":                          `streamhouse: unknown command "frobnicate" for "streamhouse"` + "\nrun \"streamhouse --help\" for usage\n",
		"topic frobnicate":                    `streamhouse: unknown command "frobnicate" for "streamhouse topic"` + "\nrun \"streamhouse topic --help\" for usage\n",
		"topic create":                        "streamhouse: missing argument NAME; usage: streamhouse topic create NAME [flags]\nrun \"streamhouse topic create --help\" for usage\n",
		"topic list x":                        `streamhouse: unexpected argument "x"; usage: streamhouse topic list [flags]` + "\nrun \"streamhouse topic list --help\" for usage\n",
		"topic list --frob":                   "streamhouse: unknown flag: --frob\nrun \"streamhouse topic list --help\" for usage\n",
		"topic list -o xml":                   `streamhouse: invalid argument "xml" for "-o, --output" flag: must be table, json or value` + "\nrun \"streamhouse topic list --help\" for usage\n",
		"produce t --key a --key-separator b": "streamhouse: if any flags in the group [key key-separator] are set none of the others can be; [key key-separator] were all set\nrun \"streamhouse produce --help\" for usage\n",
		"server --shards many":                `streamhouse: --shards: "many" must be a number from 0 to 1024` + "\nrun \"streamhouse server --help\" for usage\n",
		"server --config /no/such.yaml":       "streamhouse: --config: open /no/such.yaml: no such file or directory\n",
	} {
		t.Run(line, func(t *testing.T) {
			r := runWith(t.Context(), strings.Fields(line)...)
			require.NotEqual(t, exitOK, r.code)
			require.Equal(t, want, r.stderr)
			require.Empty(t, r.stdout)
		})
	}
}

func TestServerReadsAllSettingSources(t *testing.T) {
	t.Setenv("STREAMHOUSE_UPLOAD_BYTES", "12 parrots")
	r := runWith(t.Context(), "server", "--node-id", "n1")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, `streamhouse: STREAMHOUSE_UPLOAD_BYTES: "12 parrots" must be a size`)
	r = runWith(t.Context(), "server", "--upload-bytes", "1")
	require.Contains(t, r.stderr, "streamhouse: --upload-bytes: 1B is outside the allowed range of 1KiB to 4GiB")
}

func TestVersion(t *testing.T) {
	r := runWith(t.Context(), "version")
	require.Equal(t, exitOK, r.code)
	require.Regexp(t, `^streamhouse \S+ \(revision \S+, go1\S+, \w+/\w+\)\n$`, r.stdout)
	r = runWith(t.Context(), "version", "-o", "json")
	require.Contains(t, r.stdout, `"version": `)
}

func TestUnreachableCluster(t *testing.T) {
	s := newShell(t)
	s.node.Kill()
	r := s.run("", "topic", "list")
	require.Equal(t, result{exitFailed, "", "streamhouse: cannot reach " + s.node.Addr() + ": connect: connection refused\n"}, r)
}

func TestInterrupted(t *testing.T) {
	s := newShell(t)
	ctx, cancel := context.WithCancel(t.Context())
	s.node.Before = func(string) error { cancel(); return nil }
	r := runWith(ctx, "topic", "list")
	if r.code != exitOK { // the command may finish before the interrupt
		require.Equal(t, result{exitInterrupted, "", "interrupted\n"}, r)
	}
}

// failure returns the expected result of a command line that fails with text. A "usage: " prefix marks a usage error.
func failure(line, text string) result {
	message, ok := strings.CutPrefix(text, "usage: ")
	if !ok {
		return result{exitFailed, "", "streamhouse: " + text + "\n"}
	}
	path := commandPath((&app{}).rootCommand(), strings.Fields(line))
	return result{exitUsage, "", "streamhouse: " + message + "\nrun \"" + path + " --help\" for usage\n"}
}

// requireFailures runs each command line and requires it to fail with the given text.
func (s *shell) requireFailures(lines map[string]string) {
	s.t.Helper()
	for line, text := range lines {
		r := s.run("", strings.Fields(line)...)
		r.stderr = strings.TrimPrefix(r.stderr, s.clusterLine())
		require.Equal(s.t, failure(line, text), r, line)
	}
}

// clusterLine returns the first line of a destructive command. The in-memory node reports no name, like an older node.
func (s *shell) clusterLine() string {
	if s.node == nil {
		return ""
	}
	return "using the cluster at " + s.node.Addr() + "\n"
}
