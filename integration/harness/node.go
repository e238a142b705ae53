package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/certs/issue"
)

// stopTimeout limits how long a node may take to exit after SIGTERM.
const stopTimeout = 30 * time.Second

// Node is one node of a cluster, with its addresses and data directory. Its server process can be started and stopped
// repeatedly.
type Node struct {
	*Client
	ID  string
	Dir string

	GRPCAddr, HTTPAddr, RaftAddr, GossipAddr string

	// Binary is the path of the server binary for the next start. If it is empty, the current version is used.
	Binary string

	t        testing.TB
	cluster  *Cluster
	joinAddr string // gossip address that other nodes use
	flags    map[string]string
	env      []string
	logDir   string
	output   *os.File // set by PipeLog
	starts   int
	proc     atomic.Pointer[Process] // most recent process; nil before the first start
}

func newNode(tb testing.TB, c *Cluster, id string) *Node {
	tb.Helper()
	n := &Node{
		ID: id, Dir: filepath.Join(c.dir, id), t: tb, cluster: c, flags: maps.Clone(c.opts.Flags), logDir: c.logDir,
		env:      slices.Concat(S3Env(), c.opts.Env),
		GRPCAddr: FreeAddr(tb), HTTPAddr: FreeAddr(tb), RaftAddr: FreeAddr(tb), GossipAddr: FreeAddr(tb),
	}
	if n.flags == nil {
		n.flags = make(map[string]string)
	}
	n.joinAddr = n.GossipAddr
	if c.opts.DataDir != nil {
		n.Dir = c.opts.DataDir(id)
	}
	if c.Network != nil {
		n.moveBehindRelay()
	}
	if c.Hosts != nil {
		n.moveToHost()
	}
	if !c.opts.Plaintext {
		n.Mount(n.NewTLSFiles(CA, issue.Year))
	}
	if c.opts.Enforce {
		n.SetFlag("initial-security", "enforce")
		n.SetFlag("client-anonymous", "true")
	}
	if c.opts.Enforce || c.opts.Hosts && !c.opts.Plaintext { // A new cluster that is not on loopback enforces ACLs by default.
		n.SetFlag("bootstrap-admin-file", filepath.Join(c.dir, "admin"))
	}
	n.Client = n.Dial()
	return n
}

// moveBehindRelay gives the node a separate loopback address to advertise. Relays listen on the Raft and gossip ports
// of that address and forward to the node.
func (n *Node) moveBehindRelay() {
	n.t.Helper()
	host := fmt.Sprintf("127.0.0.%d", 9+n.cluster.nodesAdded)
	withHost := func(addr string) string { return replaceHost(n.t, host, addr) }
	n.GRPCAddr, n.HTTPAddr, n.joinAddr = withHost(n.GRPCAddr), withHost(n.HTTPAddr), withHost(n.GossipAddr)
	n.SetFlag("advertise-addr", host)
	n.cluster.Network.relay(n.t, n.ID, withHost(n.RaftAddr), n.RaftAddr, n.cluster.Network.waitWhileCut)
	n.cluster.Network.relayGossip(n.t, n.ID, n.joinAddr, n.GossipAddr)
}

// moveToHost moves the node into its own network namespace.
func (n *Node) moveToHost() {
	n.t.Helper()
	host := n.cluster.Hosts.add(n.ID)
	for _, addr := range []*string{&n.GRPCAddr, &n.HTTPAddr, &n.RaftAddr, &n.GossipAddr} {
		*addr = replaceHost(n.t, host, *addr)
	}
	n.joinAddr = n.GossipAddr
	n.SetFlag("insecure", strconv.FormatBool(n.cluster.opts.Plaintext))
}

// replaceHost returns addr with its host replaced.
func replaceHost(tb testing.TB, host, addr string) string {
	tb.Helper()
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		tb.Fatal(err)
	}
	return net.JoinHostPort(host, port)
}

// host returns the IP address that the node listens on.
func (n *Node) host() string {
	host, _, _ := net.SplitHostPort(n.GRPCAddr) // GRPCAddr comes from net.JoinHostPort.
	return host
}

// SetFlag sets a flag for the next start. The name has no leading dashes. An empty value removes the flag.
func (n *Node) SetFlag(name, value string) {
	if value == "" {
		delete(n.flags, name)
		return
	}
	n.flags[name] = value
}

// Logs returns the combined output of all of the node's processes so far.
func (n *Node) Logs() string {
	var all strings.Builder
	for i := range n.starts {
		b, err := os.ReadFile(n.logPath(i + 1))
		if err != nil {
			n.t.Fatal(err)
		}
		all.Write(b)
	}
	return all.String()
}

func (n *Node) logPath(start int) string {
	return filepath.Join(n.logDir, fmt.Sprintf("%s-%d.log", n.ID, start))
}

// Args returns the node's command-line arguments.
func (n *Node) Args() []string {
	flags := map[string]string{
		"node-id": n.ID, "data-dir": n.Dir,
		"grpc-addr": n.GRPCAddr, "http-addr": n.HTTPAddr, "raft-addr": n.RaftAddr, "gossip-addr": n.GossipAddr,
	}
	maps.Copy(flags, n.flags)
	args := []string{"server"}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		args = append(args, "--"+name+"="+flags[name])
	}
	return args
}

// Start starts the node's process. It does not wait until the node is ready.
func (n *Node) Start() {
	n.t.Helper()
	if n.Running() {
		n.t.Fatalf("node %s is already running", n.ID)
	}
	n.starts++
	path, args := n.Binary, n.Args()
	if path == "" {
		path = Binary(n.t)
	}
	if n.cluster.Hosts != nil {
		path, args = n.cluster.Hosts.wrapCommand(n.ID, path, args)
	}
	n.proc.Store(Start(n.t, Command{Name: n.ID, Path: path, Args: args, Env: n.env, LogPath: n.logPath(n.starts), Output: n.output}))
	if n.cluster.Network != nil {
		n.cluster.Network.registerPID(n.ID, n.Process().PID())
	}
}

// Running reports whether the node's process is running.
func (n *Node) Running() bool {
	p := n.Process()
	return p != nil && p.Running()
}

// Process returns the most recently started process, or nil before the first start. It is safe for concurrent use.
func (n *Node) Process() *Process { return n.proc.Load() }

// Kill sends SIGKILL and waits for the process to exit.
func (n *Node) Kill() {
	n.t.Helper()
	n.Process().Kill()
}

// Stop sends SIGTERM and fails the test unless the process exits cleanly.
func (n *Node) Stop() {
	n.t.Helper()
	if err := n.Process().Terminate(stopTimeout); err != nil {
		n.t.Fatalf("stop: %v", err)
	}
}

// Wipe removes the data directory of a stopped node.
func (n *Node) Wipe() {
	n.t.Helper()
	if n.Running() {
		n.t.Fatalf("cannot wipe node %s while it is running", n.ID)
	}
	if err := os.RemoveAll(n.Dir); err != nil {
		n.t.Fatal(err)
	}
}

// URL returns the URL of a path on the node's HTTP listener.
func (n *Node) URL(path string) string {
	if n.cluster.opts.Plaintext {
		return "http://" + n.HTTPAddr + path
	}
	return "https://" + n.HTTPAddr + path
}

// Readiness returns the status of /ready and the reason in its body.
func (n *Node) Readiness(ctx context.Context) (status int, reason string, err error) {
	status, body, err := get(ctx, n.URL("/ready"))
	if err != nil {
		return 0, "", err
	}
	var resp struct{ Status, Reason string }
	if err := json.Unmarshal(body, &resp); err != nil {
		return status, "", fmt.Errorf("decode the /ready response of %s, %q: %w", n.ID, body, err)
	}
	return status, resp.Reason, nil
}

// CheckLive returns nil if /live returns 200.
func (n *Node) CheckLive(ctx context.Context) error { return CheckURL(ctx, n.URL("/live")) }

// CheckReady returns nil if /ready returns 200.
func (n *Node) CheckReady(ctx context.Context) error {
	status, reason, err := n.Readiness(ctx)
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		return fmt.Errorf("node %s is not ready: %s", n.ID, reason)
	}
	return nil
}

// CheckNotReady returns nil if /ready returns 503.
func (n *Node) CheckNotReady(ctx context.Context) error {
	status, _, err := n.Readiness(ctx)
	if err != nil {
		return err
	}
	if status != http.StatusServiceUnavailable {
		return fmt.Errorf("/ready on %s returned %d, want 503", n.ID, status)
	}
	return nil
}

// ClusterStatus returns the cluster status as this node reports it.
func (n *Node) ClusterStatus(ctx context.Context) (*streamhousev1.GetClusterStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return n.GetClusterStatus(ctx, &streamhousev1.GetClusterStatusRequest{})
}
