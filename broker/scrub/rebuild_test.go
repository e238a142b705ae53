package scrub

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/host"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

const (
	rebuildTimeout = 5 * time.Minute // generous, because it only detects hangs; the tests do not assert on timing
	rebuildTick    = 10 * time.Millisecond
)

// group is a real Raft group whose nodes scrub their replicas.
type group struct {
	t     *testing.T
	nodes []*groupNode

	mu    sync.Mutex
	addrs map[string]string // guarded by mu
}

// groupNode is one node with one replica.
type groupNode struct {
	nodev1.NodeServiceClient

	g               *group
	name, id        string
	dir             string
	tr              *transport.Transport
	stop            context.CancelFunc
	done            chan struct{}
	replica         *replica.Replica
	scrubber        *Scrubber
	causes          []error // the causes passed to Repair
	onLaggingStatus func()  // if set, GetReplica calls it and reports applied index 0
}

// dataFSM records the applied entries.
type dataFSM struct {
	mu   sync.Mutex
	data []byte
}

func (f *dataFSM) Apply(l *raft.Log) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data = append(f.data, l.Data...)
	return nil
}

func (f *dataFSM) Snapshot() (raft.FSMSnapshot, error) {
	return nil, fmt.Errorf("no snapshot is taken here")
}
func (f *dataFSM) Restore(io.ReadCloser) error { return fmt.Errorf("there is no snapshot") }

func (g *group) RaftAddr(nodeID string) (string, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	addr, ok := g.addrs[nodeID]
	return addr, ok
}

func (g *group) Client(nodeID string) (nodev1.NodeServiceClient, error) {
	for _, n := range g.nodes {
		if n.name == nodeID && n.replica != nil {
			return n, nil
		}
	}
	return nil, errDown
}

func (n *groupNode) DigestLog(ctx context.Context, req *nodev1.DigestLogRequest, _ ...grpc.CallOption) (*nodev1.DigestLogResponse, error) {
	return n.scrubber.DigestLog(ctx, req)
}

func (n *groupNode) GetReplica(_ context.Context, _ *nodev1.GetReplicaRequest, _ ...grpc.CallOption) (*nodev1.GetReplicaResponse, error) {
	status, err := host.NewReplicas(n.replica, nil, nil).Status(transport.Metadata)
	if err != nil {
		return nil, err
	}
	if n.onLaggingStatus != nil {
		n.onLaggingStatus()
		status.AppliedIndex = 0
	}
	return status.Proto(), nil
}

// newGroup starts three voters.
func newGroup(t *testing.T) *group {
	t.Helper()
	g := &group{t: t, addrs: make(map[string]string)}
	for i := range 3 {
		n := &groupNode{g: g, name: fmt.Sprintf("n%d", i+1)}
		g.nodes = append(g.nodes, n)
		n.create("A")
		if i == 0 {
			require.NoError(t, n.replica.Bootstrap())
		} else {
			n.join()
		}
	}
	return g
}

// create creates and opens a new replica on the node.
func (n *groupNode) create(id string) {
	n.g.t.Helper()
	n.id, n.dir = n.name+"/"+id, filepath.Join(n.g.t.TempDir(), "r")
	require.NoError(n.g.t, replica.Create(n.dir))
	require.NoError(n.g.t, n.open())
	n.g.t.Cleanup(n.close)
}

func (n *groupNode) open() error {
	t := n.g.t
	t.Helper()
	tr, err := transport.Listen(t.Context(), transport.Config{Addr: "127.0.0.1:0", Resolver: n.g})
	require.NoError(t, err)
	tr.SetClusterID("c1")
	ctx, cancel := context.WithCancel(context.Background())
	n.tr, n.stop, n.done = tr, cancel, make(chan struct{})
	go func() { // close waits for this goroutine
		defer close(n.done)
		_ = tr.Run(ctx)
	}()
	n.g.mu.Lock()
	n.g.addrs[n.name] = tr.Addr().String()
	n.g.mu.Unlock()
	r, err := replica.Open(replica.Config{
		Dir: n.dir, Group: transport.Metadata, ID: n.id, Addr: tr.Addr().String(), FSM: &dataFSM{}, Transport: tr,
		Timeouts: replica.Timeouts{Heartbeat: 2 * time.Second, Election: 2 * time.Second, Lease: 2 * time.Second, Commit: 50 * time.Millisecond},
		Fatal:    func(err error) { t.Errorf("fatal: %v", err) },
	})
	if err != nil {
		return err
	}
	n.replica = r
	m, b, _ := storedTopic(t)
	n.scrubber = newScrubber(t, m, b)
	n.scrubber.cfg.BytesPerSecond = 1 << 30
	n.scrubber.cfg.Peers = n.g
	n.scrubber.cfg.Replicas = func() []LocalReplica { return []LocalReplica{{Replica: n.replica, IsMetadata: true}} }
	n.scrubber.cfg.Repair = func(ctx context.Context, r LocalReplica, cause error) error {
		n.causes = append(n.causes, cause)
		return host.PrepareDiscard(ctx, n.g, r.Group(), n.replica, cause)
	}
	return nil
}

func (n *groupNode) close() {
	if n.stop == nil {
		return
	}
	if n.replica != nil {
		_ = n.replica.Close()
	}
	n.stop()
	<-n.done
	n.stop, n.replica = nil, nil
}

func (g *group) leader() *groupNode {
	g.t.Helper()
	var l *groupNode
	require.Eventually(g.t, func() bool {
		for _, n := range g.nodes {
			if n.replica != nil && n.replica.IsLeader() && n.replica.ConfirmLeader(g.t.Context()) == nil {
				l = n
				return true
			}
		}
		return false
	}, rebuildTimeout, rebuildTick, "a leader must be elected")
	return l
}

func (g *group) change(c nodev1.MembershipChange, id, addr string) {
	g.t.Helper()
	require.Eventually(g.t, func() bool {
		l := g.leader()
		_, err := l.replica.ChangeMembership(g.t.Context(), c, id, addr, l.replica.Status().ConfigurationIndex)
		return err == nil
	}, rebuildTimeout, rebuildTick, "%s of %s", c, id)
}

// join makes the node's replica a voter.
func (n *groupNode) join() {
	n.g.t.Helper()
	n.g.change(nodev1.MembershipChange_MEMBERSHIP_CHANGE_ADD_NONVOTER, n.id, n.tr.Addr().String())
	n.g.waitInSync()
	n.g.change(nodev1.MembershipChange_MEMBERSHIP_CHANGE_PROMOTE, n.id, n.tr.Addr().String())
}

// waitInSync waits until all replicas have applied all entries.
func (g *group) waitInSync() {
	g.t.Helper()
	require.Eventually(g.t, func() bool {
		l := g.leader()
		for _, n := range g.nodes { // Raft's own applied index includes entries that are only queued
			if n.replica != nil && n.replica.AppliedIndex() < l.replica.Raft().LastIndex() {
				return false
			}
		}
		return true
	}, rebuildTimeout, rebuildTick, "all replicas must catch up")
}

func (g *group) apply(entries ...string) {
	g.t.Helper()
	for _, e := range entries {
		require.Eventually(g.t, func() bool {
			return g.leader().replica.Raft().Apply([]byte(e), 0).Error() == nil // the leader may change meanwhile
		}, rebuildTimeout, rebuildTick)
	}
	g.waitInSync()
}

// replaceEntry stops the replica, replaces one entry with different data and a valid checksum, and restarts the
// replica.
func (n *groupNode) replaceEntry(from, to string) {
	t := n.g.t
	t.Helper()
	n.close()
	s, err := raftlog.OpenWAL(raftlog.Config{Dir: n.dir, Fatal: func(err error) { t.Error(err) }})
	require.NoError(t, err)
	require.NoError(t, s.Verify(0, 0))
	last, err := s.LastIndex()
	require.NoError(t, err)
	var tail []*raft.Log
	for i := uint64(1); i <= last; i++ {
		l := &raft.Log{}
		require.NoError(t, s.GetLog(i, l))
		if string(l.Data) == from {
			l.Data = []byte(to)
			tail = []*raft.Log{l}
		} else if tail != nil {
			tail = append(tail, l)
		}
	}
	require.NotEmpty(t, tail)
	require.NoError(t, s.DeleteRange(tail[0].Index, last))
	require.NoError(t, s.StoreLogs(tail))
	require.NoError(t, s.Close())
	require.NoError(t, n.open())
}

// round runs one scrub round on every node and returns the number of diverged replicas.
func (g *group) round() (diverged float64) {
	g.t.Helper()
	g.waitInSync()
	for _, n := range g.nodes {
		if n.replica != nil {
			n.scrubber.round(g.t.Context())
			diverged += testutil.ToFloat64(n.scrubber.metrics.diverged)
		}
	}
	return diverged
}

// A replica that differs from the other two is discarded, even if it is the leader. It cannot be opened again, and its
// replacement matches the others.
func TestMinorityIsRebuilt(t *testing.T) {
	t.Parallel()
	for name, isLeader := range map[string]bool{"a follower": false, "the leader": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGroup(t)
			g.apply("one", "two", "three")
			require.Zero(t, g.round())
			var diverging *groupNode
			for _, n := range g.nodes {
				if n != g.leader() {
					diverging = n
				}
			}
			diverging.replaceEntry("two", "2!!")
			g.waitInSync()
			if isLeader {
				require.Eventually(t, func() bool {
					return g.leader() == diverging || g.leader().replica.TransferTo(t.Context(), diverging.id) == nil && diverging.replica.IsLeader()
				}, rebuildTimeout, rebuildTick)
			}
			g.apply("four")
			require.InDelta(t, 1, g.round(), 0)
			for _, n := range g.nodes {
				require.Equal(t, n == diverging, len(n.causes) > 0, n.name)
			}
			require.True(t, diverging.replica.Discarding())
			require.Eventually(t, func() bool { return diverging.replica.HandOver(t.Context()) == nil && g.leader() != diverging }, rebuildTimeout, rebuildTick)

			old := diverging.id
			diverging.close()
			var corrupt *raftlog.CorruptError
			require.ErrorAs(t, diverging.open(), &corrupt)
			require.Contains(t, corrupt.Reason, old)
			diverging.close()
			require.NoError(t, replica.Discard(diverging.dir))
			g.change(nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE, old, "")
			diverging.create("B")
			diverging.join()
			g.apply("five")
			require.Zero(t, g.round())
			require.Positive(t, testutil.ToFloat64(diverging.scrubber.metrics.compared))
		})
	}
}

// A replica is discarded only if the remaining replicas form a quorum and none of them is down, lagging or being
// discarded.
func TestOnlyOneReplicaIsDiscarded(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	g.apply("one")
	a, b, c := g.nodes[0], g.nodes[1], g.nodes[2]
	corruption := &raftlog.CorruptError{File: "f", Reason: "r"}
	discard := func(ctx context.Context, n *groupNode) error {
		return host.PrepareDiscard(ctx, g, &nodev1.Group{Metadata: true}, n.replica, corruption)
	}
	require.ErrorIs(t, b.replica.BeginDiscard(func() error {
		require.ErrorContains(t, discard(t.Context(), a), b.id+" is also corrupt")
		require.False(t, a.replica.Discarding(), "a failed attempt must not block other replicas")
		return errDown
	}), errDown)
	ctx, cancel := context.WithCancel(t.Context())
	b.onLaggingStatus = func() {
		assert.True(t, a.replica.Discarding(), "the attempt must be visible while the others are queried")
		cancel()
	}
	var calls sync.WaitGroup
	for range 2 {
		calls.Go(func() { assert.ErrorContains(t, discard(ctx, a), b.id+" has applied index 0") })
	}
	calls.Wait()
	b.onLaggingStatus = nil
	c.close()
	require.ErrorIs(t, discard(t.Context(), a), errDown)
	require.NoError(t, c.open())
	g.waitInSync()
	require.NoError(t, discard(t.Context(), a))
	require.NoError(t, discard(t.Context(), a), "a repeated call must succeed")
	require.ErrorContains(t, discard(t.Context(), b), a.id+" is also corrupt")
	a.close()
	require.NoError(t, a.open())
	g.waitInSync()

	g.change(nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE, c.id, "")
	c.close()
	g.nodes = g.nodes[:2]
	g.waitInSync()
	require.Eventually(t, func() bool { return len(a.replica.Status().Servers) == 2 }, rebuildTimeout, rebuildTick, "a follower learns of the change later")
	require.ErrorContains(t, discard(t.Context(), a), "would not form a quorum")
	require.False(t, a.replica.Discarding())
	survivor := g.leader()
	other := a
	if survivor == a {
		other = b
	}
	g.change(nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE, other.id, "")
	require.Eventually(t, func() bool { return len(survivor.replica.Status().Servers) == 1 }, rebuildTimeout, rebuildTick)
	require.ErrorIs(t, discard(t.Context(), survivor), host.ErrOnlyReplica)
}
