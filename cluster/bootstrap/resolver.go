package bootstrap

import (
	"slices"
	"sync/atomic"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/metadata"
)

// Resolver finds the Raft address of a node: in gossip, else in the metadata, else in node.json.
type Resolver struct {
	identity *IdentityFile
	// Gossip and Metadata are set as soon as they are there.
	Gossip   atomic.Pointer[gossip.Gossip]
	Metadata atomic.Pointer[metadata.Group]
}

// NewResolver returns a resolver that knows node.json alone.
func NewResolver(identity *IdentityFile) *Resolver { return &Resolver{identity: identity} }

// RaftAddr returns a host:port whose host may be a name.
func (r *Resolver) RaftAddr(nodeID string) (string, bool) {
	var incarnation, registeredAddr string
	if g := r.Metadata.Load(); g != nil {
		if n, ok := g.View().Node(nodeID); ok {
			incarnation, registeredAddr = n.Incarnation, n.RaftAddr
		}
	}
	if g := r.Gossip.Load(); g != nil {
		if addr := gossipedAddr(g.Members(), nodeID, incarnation); addr != "" {
			return addr, true
		}
	}
	if registeredAddr != "" {
		return registeredAddr, true
	}
	for _, p := range r.identity.Get().Peers {
		if p.NodeID == nodeID && p.RaftAddr != "" {
			return p.RaftAddr, true
		}
	}
	return "", false
}

// gossipedAddr returns the Raft address of a node's registered incarnation, so that a second node with its id draws no traffic away.
// If that one is not alive, the newest counts: without a leader, this node's metadata may lack a registration that an election needs.
func gossipedAddr(members []gossip.Member, nodeID, registered string) (addr string) {
	for _, m := range members { // by id and incarnation
		if m.NodeID != nodeID {
			continue
		}
		if addr = m.RaftAddr; m.Incarnation == registered {
			break
		}
	}
	return addr
}

// GossipAddrs returns where the nodes of the cluster gossip, as the metadata and
// node.json have it.
func (r *Resolver) GossipAddrs() []string {
	var addrs []string
	add := func(nodeID, addr string) {
		if nodeID != r.identity.Get().NodeID && addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	if g := r.Metadata.Load(); g != nil {
		for _, n := range g.View().Nodes() {
			add(n.ID, n.GossipAddr)
		}
	}
	for _, p := range r.identity.Get().Peers {
		add(p.NodeID, p.GossipAddr)
	}
	return addrs
}
