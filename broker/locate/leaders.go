package locate

import (
	"context"
	"slices"
	"sync"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
)

// Leads reports whether this node leads a shard and is ready to serve its requests.
func (l *Locator) Leads(shard uint32) bool {
	local, ok := l.router.Local(shard)
	return ok && local.LedTerm() > 0
}

// RequireLeader returns this node's replica of a shard if that replica is the leader. Otherwise it returns an error
// that names the leader, if one is known.
func (l *Locator) RequireLeader(number uint32) (routing.Replica, error) {
	local, leads := l.router.LocalLeader(number)
	if leads {
		return local, nil
	}
	if local == nil {
		return nil, &shard.NotLeaderError{Shard: number}
	}
	id, _ := local.Leader()
	return nil, &shard.NotLeaderError{Shard: number, Leader: id}
}

// FindLeaders looks up the leaders of the given shards concurrently.
func (l *Locator) FindLeaders(ctx context.Context, leaders map[uint32]*routing.LeaderInfo) {
	var wg sync.WaitGroup
	for number, leader := range leaders {
		wg.Go(func() { *leader = l.router.LiveLeader(ctx, number) })
	}
	wg.Wait()
}

// inSync returns the nodes that are alive and whose replicas of a shard are in sync, according to the shard's leader.
// If there is no leader, or the leader's release does not report in-sync replicas, it returns all nodes that are alive.
func (l *Locator) inSync(nodes []string, leader routing.LeaderInfo) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool {
		return node != leader.NodeID && (!l.Alive(node) || len(leader.InSync) > 0 && !HasReplicaOn(leader.InSync, node))
	})
}

// AllResponsive reports whether this node leads a shard, all replicas of that shard are in sync, and all nodes are alive.
// Gossip can take longer to notice a stalled node than an election does, but a stalled former leader is never in sync.
func (l *Locator) AllResponsive(view *fsm.View, number uint32) bool {
	local, leads := l.router.LocalLeader(number)
	s, exists := view.Shard(number)
	if !leads || !exists {
		return false
	}
	inSync := local.InSync()
	for _, r := range s.Replicas {
		if !HasReplicaOn(inSync, r.GetNodeId()) {
			return false
		}
	}
	return !slices.ContainsFunc(view.Nodes(), func(n *fsm.Node) bool { return !l.Alive(n.ID) })
}

// HasReplicaOn reports whether one of the replicas is on the node.
func HasReplicaOn(replicaIDs []string, node string) bool {
	return slices.ContainsFunc(replicaIDs, func(id string) bool { return fsm.NodeOf(id) == node })
}
