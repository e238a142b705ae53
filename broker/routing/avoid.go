package routing

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// requestFaults are the faults that also delay or fail the requests that a node only forwards.
var requestFaults = ^fitness.Of(fitness.WritesRejected)

// Healthy reports whether a node is known to be a good choice for requests that any node can serve.
func (r *Router) Healthy(nodeID string) bool {
	s := r.cfg.Fitness(nodeID)
	return s.Known && s.Faults&requestFaults == 0
}

// Avoided reports whether clients should prefer other nodes, because this one has a fault while most are healthy.
func (r *Router) Avoided(nodeID string) bool {
	if r.cfg.Fitness(nodeID).Faults&requestFaults == 0 {
		return false
	}
	nodes, healthy := r.cfg.View().Nodes(), 0
	for _, n := range nodes {
		if r.Healthy(n.ID) {
			healthy++
		}
	}
	return 2*healthy > len(nodes)
}

// MayHang reports whether a node has a fault with which it may not respond to a request at all.
func (r *Router) MayHang(nodeID string) bool {
	return r.cfg.Fitness(nodeID).Faults.DisruptsReplication()
}

// MayLead reports whether a node is the presumed leader of a shard, or has a replica of one whose leader is unknown.
func (r *Router) MayLead(nodeID string) bool {
	view := r.cfg.View()
	return slices.ContainsFunc(view.ShardNumbers(), func(number uint32) bool {
		if leader := r.presumedLeader(number); leader != "" {
			return leader == nodeID
		}
		sh, ok := view.Shard(number)
		return ok && slices.ContainsFunc(sh.Replicas, func(p *metav1.Replica) bool { return p.GetNodeId() == nodeID })
	})
}
