package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	registerRetryInterval = 300 * time.Millisecond
	registerLogDelay      = 3 * time.Second
	persistPeersTick      = 2 * time.Second
	persistPeersPause     = 20 * time.Millisecond // limits the work while the metadata changes often
	initAttemptTimeout    = 10 * time.Second
)

// Member maintains a node's cluster membership. It registers the node and records its peers in node.json. On the
// bootstrapping node, it first proposes InitCluster.
type Member struct {
	cfg       *Config
	group     *metadata.Group
	registrar *registrar

	seenInMetadata atomic.Bool // set once this node has appeared in the metadata
}

// NewMember returns a Member for a node whose metadata group is open.
func NewMember(cfg Config, group *metadata.Group) *Member {
	joiner := &Joiner{clusterName: cfg.ClusterName, metadata: group, gossip: cfg.Gossip, log: cfg.Logger}
	return &Member{cfg: &cfg, group: group, registrar: &registrar{cfg: &cfg, local: joiner}}
}

// Joiner returns the handler for join requests from other nodes.
func (m *Member) Joiner() *Joiner { return m.registrar.local }

// Run maintains the membership until ctx is done or a fatal error occurs, such as a permanent rejection by the cluster.
func (m *Member) Run(ctx context.Context) error {
	if m.cfg.Identity.Get().Bootstrapping {
		if err := m.initCluster(ctx); err != nil {
			return err
		}
	}
	for {
		level := m.group.View().FeatureLevel() // The registration happens at this level or a higher one.
		if err := m.register(ctx); err != nil {
			return err
		}
		if err := m.trackPeers(ctx, level); err != nil {
			return err
		}
	}
}

// initCluster proposes the cluster's first command. No other node can join before it is applied, so this node is the
// leader.
func (m *Member) initCluster(ctx context.Context) error {
	id := m.cfg.Identity.Get()
	for m.group.View().ClusterID() == "" {
		attemptCtx, cancel := context.WithTimeout(ctx, initAttemptTimeout)
		_, err := m.group.Propose(attemptCtx, fsm.NewCommand(&metav1.InitCluster{
			ClusterId:    id.ClusterID,
			ClusterName:  id.ClusterName,
			Shards:       uint32(m.cfg.Shards),
			ObjectStore:  m.cfg.ObjectStore,
			TimeMs:       time.Now().UnixMilli(),
			SecurityMode: m.cfg.SecurityMode,
			Scaling:      &metav1.SetScaling{AutoShards: &m.cfg.AutoShards, Balance: fsm.BalanceOn},
		}))
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if _, rejected := errors.AsType[*fsm.Rejection](err); rejected {
			return fmt.Errorf("initialize the cluster: %w", err)
		}
		if err != nil {
			m.cfg.Logger.Warn("failed to initialize the cluster; retrying", "error", err)
		}
	}
	return m.cfg.Identity.update(func(id *Identity) { id.Bootstrapping = false })
}

// register registers this node's incarnation, addresses and metadata replica, unless the metadata already has them.
func (m *Member) register(ctx context.Context) error {
	id := m.cfg.Identity.Get()
	err := registerWithRetry(ctx, id.ClusterID, m.cfg.Logger, func(ctx context.Context) error {
		if m.isRegistered() {
			return nil
		}
		return m.registrar.register(ctx, id.ClusterID, id.MetadataReplicaID)
	})
	if err != nil {
		return err
	}
	if !id.Registered {
		if err := m.cfg.Identity.update(func(id *Identity) { id.Registered = true }); err != nil {
			return err
		}
	}
	m.cfg.Logger.Info("registered with the cluster", "cluster_id", id.ClusterID)
	return m.cfg.Gossip.SetRegistered()
}

// isRegistered reports whether the locally applied metadata matches this node.
func (m *Member) isRegistered() bool {
	if !m.group.CaughtUp() {
		return false
	}
	id := m.cfg.Identity.Get()
	return isRegistered(m.group.View(), m.registrar.request(id.ClusterID, id.MetadataReplicaID))
}

// trackPeers keeps the peers in node.json up to date. It returns nil if the node must register again, because the
// cluster's feature level has risen above level and the metadata can now store fields that it omitted before.
func (m *Member) trackPeers(ctx context.Context, level uint32) error {
	for {
		changed := m.group.Watch()
		if view := m.group.View(); view.FeatureLevel() > level && m.group.CaughtUp() && !m.isRegistered() {
			if _, ok := view.Node(m.cfg.NodeID); ok { // A removed node must not register again.
				return nil
			}
		}
		if err := m.persistPeers(); err != nil {
			return err
		}
		// Until it has recorded the other voters, a node cannot rebuild a corrupt replica, so it does not wait for the tick.
		select {
		case <-changed:
			if err := pause.For(ctx, persistPeersPause); err != nil {
				return err
			}
		case <-time.After(pause.Aligned(persistPeersTick)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// persistPeers writes the current voters and peers to node.json. It does nothing until this node has caught up, because
// an older state may list fewer nodes. A node that forgot its peers could not contact them to rebuild a corrupt
// metadata replica.
func (m *Member) persistPeers() error {
	if !m.group.CaughtUp() {
		return nil
	}
	voters, peers := m.votersAndPeers()
	id := m.cfg.Identity.Get()
	if len(voters) == 0 || slices.Equal(voters, id.MetadataVoters) && slices.Equal(peers, id.Peers) {
		return nil
	}
	return m.cfg.Identity.update(func(id *Identity) { id.MetadataVoters, id.Peers = voters, peers })
}

func (m *Member) votersAndPeers() (voters []string, peers []peerAddr) {
	for _, s := range m.group.Replica().Status().Servers {
		if s.Voter {
			voters = append(voters, s.ReplicaID)
		}
	}
	slices.Sort(voters)
	for _, n := range m.group.View().Nodes() {
		if n.ID != m.cfg.NodeID {
			peers = append(peers, peerAddr{NodeID: n.ID, RaftAddr: n.RaftAddr, GossipAddr: n.GossipAddr})
		}
	}
	return voters, peers
}

// Ready returns nil if the locally applied metadata lists this node as active.
func (m *Member) Ready() error {
	n, ok := m.group.View().Node(m.cfg.NodeID)
	switch {
	case !ok && m.seenInMetadata.Load():
		return errors.New("the node was removed from the cluster")
	case !ok:
		return errors.New("the node is not registered with the cluster yet")
	}
	m.seenInMetadata.Store(true)
	if n.State != metav1.NodeState_NODE_STATE_ACTIVE {
		return errors.New("the node is draining")
	}
	return nil
}
