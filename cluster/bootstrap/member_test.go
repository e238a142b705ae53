package bootstrap

import (
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/cluster/peer"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
)

// openGroup opens a metadata group of one node.
func openGroup(t *testing.T, dir string, f *IdentityFile) *metadata.Group {
	t.Helper()
	tr, err := transport.Listen(t.Context(), transport.Config{Addr: "127.0.0.1:0", Resolver: &Resolver{identity: f}})
	require.NoError(t, err)
	pool := peer.New(peer.Config{Transport: tr, Resolver: &Resolver{identity: f}})
	files := filepath.Join(dir, "r")
	require.NoError(t, replica.Create(files))
	g, err := metadata.Open(metadata.Config{
		Replica: replica.Config{
			Dir: files, Group: transport.Metadata, ID: "n1/r", Addr: tr.Addr().String(), Store: replica.Bolt, Transport: tr,
			Timeouts: replica.Timeouts{Heartbeat: time.Second, Election: time.Second, Lease: time.Second, Commit: time.Second},
		},
		Peers: pool, Fatal: func(err error) { t.Errorf("fatal: %v", err) },
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, g.Close())
		require.NoError(t, pool.Close())
		require.NoError(t, tr.Close())
	})
	require.NoError(t, g.Replica().Bootstrap())
	return g
}

// A restarted node must keep its recorded peers until it has applied the metadata. Otherwise, a node that stopped
// before catching up would have no peers from which to rebuild a corrupt metadata replica.
func TestPeersAreKeptUntilCaughtUp(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, err := OpenIdentity(dir, "n1", "c")
	require.NoError(t, err)
	peers := []peerAddr{{NodeID: "n2", RaftAddr: "127.0.0.1:2", GossipAddr: "127.0.0.1:3"}}
	require.NoError(t, f.update(func(id *Identity) { id.Peers = peers }))

	g := openGroup(t, dir, f)
	m := &Member{cfg: &Config{NodeID: "n1", Identity: f}, group: g}
	require.NoError(t, m.persistPeers())
	require.Equal(t, peers, f.Get().Peers, "nothing is applied yet")

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- g.Run(ctx) }()
	require.Eventually(t, g.CaughtUp, time.Minute, 10*time.Millisecond, "the node catches up")
	require.NoError(t, m.persistPeers())
	require.Empty(t, f.Get().Peers, "the metadata has no other node")
	cancel()
	require.NoError(t, <-done)
}

// A node records the voters when it is woken, and a change of the members does not change the view.
func TestChangeOfMembersWakesWatchers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, err := OpenIdentity(dir, "n1", "c")
	require.NoError(t, err)
	g := openGroup(t, dir, f)
	require.Eventually(t, g.IsLeader, time.Minute, 10*time.Millisecond, "the node leads")
	require.NoError(t, g.Replica().Raft().Barrier(time.Minute).Error())

	other, err := transport.Listen(t.Context(), transport.Config{Addr: "127.0.0.1:0", Resolver: &Resolver{identity: f}})
	require.NoError(t, err)
	defer func() { require.NoError(t, other.Close()) }()

	changed := g.Watch()
	require.NoError(t, g.Replica().Raft().AddNonvoter("n2/r", transport.ServerAddress("n2/r", other.Addr().String()), 0, time.Minute).Error())
	select {
	case <-changed:
	case <-time.After(time.Minute):
		t.Fatal("the watcher was not woken")
	}
}

// logHook is a slog.Handler that passes each log message to a function.
type logHook func(message string)

func (logHook) Enabled(context.Context, slog.Level) bool { return true }
func (f logHook) Handle(_ context.Context, r slog.Record) error {
	f(r.Message)
	return nil
}
func (f logHook) WithAttrs([]slog.Attr) slog.Handler { return f }
func (f logHook) WithGroup(string) slog.Handler      { return f }

// If the feature level rises right after a node registers, the node registers again, so that the metadata gets the
// listeners that it could not store before.
func TestReregisterAfterFeatureLevelChange(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, err := OpenIdentity(dir, "n1", "c")
	require.NoError(t, err)
	require.NoError(t, f.update(func(id *Identity) { id.Bootstrapping, id.ClusterID, id.MetadataReplicaID = true, "c1", "n1/r" }))
	g := openGroup(t, dir, f)
	gsp, err := gossip.New(t.Context(), gossip.Config{
		Self: gossip.Member{NodeID: "n1", Incarnation: f.Get().Incarnation, RaftAddr: "127.0.0.1:1"}, ClusterName: "c", BindAddr: "127.0.0.1:0",
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, gsp.Close()) })
	raiseLevel := sync.OnceFunc(func() {
		_, err := g.Propose(t.Context(), &metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevel}}})
		require.NoError(t, err)
	})
	listeners := map[string]string{fsm.ListenerGRPC: "127.0.0.1:2", fsm.ListenerHTTP: "127.0.0.1:3", fsm.ListenerKafka: "127.0.0.1:4"}
	m := NewMember(Config{
		NodeID: "n1", ClusterName: "c", Shards: 1, ObjectStore: "file:///x", Listeners: listeners, Identity: f, Gossip: gsp,
		Logger: slog.New(logHook(func(message string) {
			if message == "registered with the cluster" {
				raiseLevel()
			}
		})),
	}, g)
	ctx, cancel := context.WithCancel(t.Context())
	var running errgroup.Group
	running.Go(func() error { return g.Run(ctx) })
	running.Go(func() error { return m.Run(ctx) })
	require.Eventually(t, func() bool {
		n, ok := g.View().Node("n1")
		return ok && maps.Equal(n.Listeners, listeners)
	}, time.Minute, 10*time.Millisecond)
	cancel()
	require.ErrorIs(t, running.Wait(), context.Canceled)
}
