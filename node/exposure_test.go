package node

import (
	"context"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/certs/issue"
	"github.com/streamhouse/streamhouse/storage/object"
)

// networkHost is an address that is not on loopback. Nothing listens on it or dials it.
const networkHost = "192.0.2.1"

// movingNode is a node with TLS that a test restarts with other settings.
type movingNode struct {
	*Node
	*testNode

	id, dir string
	flags   map[string]string
}

func newMovingNode(t *testing.T, id, dir string) *movingNode {
	t.Helper()
	tls := issue.Dir(filepath.Join(dir, "tls"))
	if _, err := os.Stat(string(tls)); err != nil {
		_, err := tls.Issue(issue.Request{Hosts: []string{networkHost}, ValidFor: issue.Year})
		require.NoError(t, err)
	}
	m := &movingNode{id: id, dir: dir, flags: tls.NodeFlags()}
	maps.Copy(m.flags, map[string]string{"raft-addr": freeAddr(t), "gossip-addr": freeAddr(t), "shards": "1"})
	return m
}

// restart starts the node with additional settings of the form NAME=VALUE. The setting "network" stands for a gRPC
// listener on networkHost.
func (m *movingNode) restart(t *testing.T, settings ...string) {
	t.Helper()
	if m.testNode != nil {
		m.stop()
	}
	flags := maps.Clone(m.flags)
	for _, s := range settings {
		if name, value, ok := strings.Cut(s, "="); ok {
			flags[name] = value
		} else {
			flags["grpc-addr"], flags["advertise-client-addr"] = networkHost+":0", networkHost+":50051"
		}
	}
	m.testNode = startNode(t, testConfig(t, m.id, m.dir, flags), func(n *Node) {
		m.Node = n
		n.env.Listen = func(ctx context.Context, addr string) (net.Listener, error) {
			return transport.ListenTCP(ctx, strings.Replace(addr, networkHost, "127.0.0.1", 1))
		}
	})
}

// requireServes waits until the node is ready and has registered its addresses, and checks the mode.
func (m *movingNode) requireServes(t *testing.T, mode access.Mode) {
	t.Helper()
	require.Eventually(t, func() bool {
		if m.Ready(t.Context()) != nil {
			return false
		}
		self, _ := m.Metadata().Node(m.id)
		return maps.Equal(self.Listeners, m.listeners) && len(m.identity.Get().MetadataVoters) > 0
	}, waitTimeout, pollInterval)
	require.Equal(t, mode, m.Metadata().Access().Mode())
}

// forgetExposure makes the data directory look like one of an earlier release.
func (m *movingNode) forgetExposure(t *testing.T) {
	t.Helper()
	require.NoError(t, os.Remove(filepath.Join(m.dir, m.id, exposureFileName)))
}

func TestMoveToTheNetworkRequiresAMode(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before   []string
		upgraded bool
		mode     access.Mode
	}{
		"from loopback":               {mode: access.Enforce},
		"from loopback in an upgrade": {upgraded: true, mode: access.Observe},
		"from --insecure":             {before: []string{"network", "insecure=true"}, mode: access.Off},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMovingNode(t, "n1", t.TempDir())
			m.restart(t, c.before...)
			m.requireServes(t, access.Off)
			if c.upgraded {
				m.forgetExposure(t)
			}
			for range 2 {
				m.restart(t, "network")
				require.ErrorIs(t, m.waitExit(), errModeNotChosen)
			}
			m.restart(t, "network", "initial-security="+string(c.mode))
			m.requireServes(t, c.mode)
			m.restart(t, "network")
			m.requireServes(t, c.mode)
		})
	}
}

func TestRecoveryOnTheNetworkRequiresAModeIfItWouldIgnoreACLs(t *testing.T) {
	t.Parallel()
	deny := access.ACL{User: "bob", Type: access.Topics, Name: "payroll", Operation: access.Read, Deny: true}
	for name, acls := range map[string][]access.ACL{"with ACLs": {deny}, "without ACLs": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, dir := auth.WithCall(t.Context(), auth.SocketCaller(), ""), t.TempDir()
			lost := newMovingNode(t, "n1", dir)
			lost.restart(t)
			lost.requireServes(t, access.Off)
			require.NoError(t, lost.auth.Admin().CreateUser(ctx, "bob", false))
			if len(acls) > 0 {
				_, err := lost.auth.Admin().ChangeACLs(ctx, nil, acls)
				require.NoError(t, err)
			}
			require.Eventually(t, func() bool {
				backup := lost.checkpointer.LastBackup()
				return backup != nil && backup.Access() == lost.Metadata().Access()
			}, waitTimeout, pollInterval)
			lost.stop()

			store := lost.Node.cfg.ObjectStore
			bucket, err := object.Open(ctx, store)
			require.NoError(t, err)
			cluster, err := bootstrap.RecoverableCluster(ctx, bucket, store)
			require.NoError(t, err)
			plan, err := recovery.NewPlan(ctx, bucket, cluster)
			require.NoError(t, err)
			require.NoError(t, plan.Execute(ctx, bucket))

			m := newMovingNode(t, "n2", dir)
			if len(acls) == 0 {
				m.restart(t, "network")
				m.requireServes(t, access.Off)
				return
			}
			for range 2 {
				m.restart(t, "network")
				require.ErrorIs(t, m.waitExit(), errModeNotChosen)
			}
			m.restart(t, "network", "initial-security=enforce")
			m.requireServes(t, access.Enforce)
		})
	}
}

func TestUpgradeKeepsTheModeOfANodeOnTheNetwork(t *testing.T) {
	t.Parallel()
	for _, advertised := range []string{networkHost, "127.0.0.1"} {
		t.Run(advertised, func(t *testing.T) {
			t.Parallel()
			m, advertise := newMovingNode(t, "n1", t.TempDir()), "advertise-client-addr="+advertised+":50051"
			m.restart(t, "network", advertise, "initial-security=off")
			m.requireServes(t, access.Off)
			m.forgetExposure(t)
			m.restart(t, "network", advertise)
			m.requireServes(t, access.Off)
			m.restart(t, "network", advertise, "initial-security=enforce")
			m.requireServes(t, access.Off)
		})
	}
}

func TestFollowerThatMovesToTheNetworkRequiresAMode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, second := newMovingNode(t, "n1", dir), newMovingNode(t, "n2", dir)
	first.restart(t)
	first.requireServes(t, access.Off)
	second.flags["join"] = first.flags["gossip-addr"]
	second.restart(t)
	second.requireServes(t, access.Off)
	second.restart(t, "network")
	require.ErrorIs(t, second.waitExit(), errModeNotChosen)
	second.restart(t, "network", "initial-security=observe")
	second.requireServes(t, access.Observe)

	held := &lazyMetadata{modeChosen: make(chan struct{})}
	held.Store(second.group)
	require.False(t, held.CaughtUp(), "clients must wait for the choice")
	close(held.modeChosen)
	require.True(t, held.CaughtUp())
}

func TestClusterThatLeavesLoopbackInAnUpgradeRequiresAMode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, second := newMovingNode(t, "n1", dir), newMovingNode(t, "n2", dir)
	first.restart(t)
	first.requireServes(t, access.Off)
	second.flags["join"] = first.flags["gossip-addr"]
	second.restart(t)
	second.requireServes(t, access.Off)
	second.stop()

	// The node only decides, because nothing could reach it at its new addresses.
	for raftHost, want := range map[string]exposure{networkHost: exposureTrusted, "127.0.0.1": exposureNetwork} {
		second.forgetExposure(t)
		n := &Node{cfg: second.Node.cfg, identity: second.identity, log: second.log}
		n.cfg.GRPCAddr, n.cfg.RaftAddr = networkHost+":50051", raftHost+":7000"
		require.NoError(t, n.holdClientsIfMoved(t.Context(), nil))
		require.Equal(t, want == exposureTrusted, n.metadata.awaitsMode(), raftHost)
		require.Equal(t, want, readExposure(n.cfg.DataDir), raftHost)
	}
}
