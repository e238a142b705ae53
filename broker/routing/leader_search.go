package routing

import (
	"context"
	"sync"

	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
)

// findLeader returns the target for the next attempt. It prefers hint, which comes from the previous response, and then
// the leader that the local replica knows. A node without a replica queries other nodes.
func (r *Router) findLeader(ctx context.Context, shard uint32, hint string) (Target, error) {
	if hint == "" {
		hint = fsm.NodeOf(r.knownLeader(shard))
	}
	if _, ok := r.cfg.Replicas.Local(shard); hint == "" && !ok {
		hint = r.leaderFromPeers(ctx, shard)
	}
	if hint == "" {
		return Target{}, NoLeader(shard, nil)
	}
	return r.target(shard, hint)
}

// leaderFromPeers returns the cached leader of a shard, or searches for it unless a search has just failed.
func (r *Router) leaderFromPeers(ctx context.Context, shard uint32) (nodeID string) {
	nodeID, failedRecently := r.leaders.get(shard)
	if nodeID == "" && !failedRecently {
		nodeID = r.search(ctx, shard)
	}
	return nodeID
}

// presumedLeader returns the node that leads a shard according to the local replica or else the cache, or "".
func (r *Router) presumedLeader(shard uint32) (nodeID string) {
	if nodeID = fsm.NodeOf(r.knownLeader(shard)); nodeID == "" {
		nodeID, _ = r.leaders.get(shard)
	}
	return nodeID
}

// search queries the shard's replicas on other nodes concurrently, picks the leader with replica.FindLeader, and caches
// the result.
func (r *Router) search(ctx context.Context, shard uint32) (nodeID string) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, QueryTimeout)
	defer cancel() // runs before wg.Wait, to cancel the remaining queries
	nodes := r.otherNodes(shard)
	statuses := make(chan *replica.Status, len(nodes))
	for _, nodeID := range nodes {
		wg.Go(func() { statuses <- r.Status(ctx, nodeID, transport.Shard(shard)) })
	}
	nodeID = fsm.NodeOf(replica.FindLeader(func(yield func(*replica.Status) bool) {
		for range nodes {
			if !yield(<-statuses) {
				return
			}
		}
	}))
	r.leaders.set(shard, nodeID)
	return nodeID
}
