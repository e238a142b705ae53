package controller

import (
	"cmp"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// initialReplicaTimeout is how long the node of a shard's initial replica may be down before another node is chosen.
// Nothing has been written to the shard yet, so the switch is safe.
const initialReplicaTimeout = 10 * time.Second

// createShards creates the shards that are missing, spread over the nodes.
//
// A shard's first leader is the node on which it is created. A new cluster therefore waits for its initial nodes to
// register. Otherwise one node would lead all shards, and most leaders would move a few seconds later, disrupting the
// first clients.
func (p *planner) createShards() {
	if len(p.view.Shards()) == 0 && len(p.view.Nodes()) < p.observed.AwaitedNodes {
		p.busy[0] = true // This makes the next pass run soon.
		return
	}
	for _, n := range p.view.ShardNumbers() {
		s, ok := p.view.Shard(n)
		if ok && !p.isBootstrapStuck(s) {
			continue
		}
		taken := make(map[string]bool)
		if ok {
			taken[fsm.NodeOf(s.Initial)] = !p.nodeUsable(fsm.NodeOf(s.Initial))
		}
		nodeID, found := p.pickNode(taken, p.leaderCounts())
		if !found {
			continue
		}
		p.load[nodeID]++
		p.add(GroupID(n), &Propose{Command: fsm.NewCommand(&metav1.CreateShard{Shard: n, Replica: p.newReplica(nodeID)})})
	}
}

// isBootstrapStuck reports whether a shard cannot be bootstrapped, because its initial replica is lost or that
// replica's node has been down for too long.
func (p *planner) isBootstrapStuck(s *fsm.Shard) bool {
	r, ok := s.Replica(s.Initial)
	return ok && p.hasFailed(r)
}

// hasFailed reports whether a replica of a new shard is not worth waiting for.
func (p *planner) hasFailed(r *metav1.Replica) bool {
	dead := !p.observed.Alive[r.GetNodeId()] && p.observed.DeadFor[r.GetNodeId()] >= min(initialReplicaTimeout, p.observed.ReplaceAfter)
	return isLost(r) || dead
}

func (p *planner) newReplica(nodeID string) *metav1.Replica {
	return &metav1.Replica{
		ReplicaId: p.observed.NewReplicaID(nodeID), NodeId: nodeID, State: metav1.ReplicaState_REPLICA_STATE_NEW,
	}
}

// planShard plans one step for a shard. A replica is desired before the Raft group adds it, and until the group has
// removed it.
func (p *planner) planShard(s *fsm.Shard) {
	id := GroupID(s.Number)
	if p.busy[id] {
		return
	}
	if s.Initial != "" {
		p.busy[id] = true // The shard is about to be bootstrapped.
		return
	}
	g := p.observed.group(id)
	if !g.Known() {
		return
	}
	if p.moveLeaderOffLeavingNode(s, g) || p.unlistRemovedReplica(s, g) || p.reconcileConfiguration(s, g) || p.busy[id] {
		return
	}
	if !p.addDesiredReplicas(s) {
		p.removeDesiredReplica(s, g)
	}
}

// moveLeaderOffLeavingNode transfers leadership away from a node that is being drained or decommissioned. If the other
// nodes have a higher handicap, the node keeps the leadership until its replica is removed.
func (p *planner) moveLeaderOffLeavingNode(s *fsm.Shard, g *Group) bool {
	if !p.isLeaving(fsm.NodeOf(g.Leader)) {
		return false
	}
	healthy := p.healthyVoter(s)
	return p.transfer(GroupID(s.Number), func(replicaID string) bool {
		return healthy(replicaID) && !p.isLeaving(fsm.NodeOf(replicaID)) && p.handicapOf(replicaID) <= p.handicapOf(g.Leader)
	})
}

// healthyVoter returns a function that reports whether a voter is a desired, started replica on a live node.
func (p *planner) healthyVoter(s *fsm.Shard) func(replicaID string) bool {
	return func(replicaID string) bool {
		r, ok := s.Replica(replicaID)
		return ok && isStarted(r) && p.observed.Alive[r.GetNodeId()]
	}
}

// reconcileConfiguration changes the Raft configuration by one server toward the desired replicas.
func (p *planner) reconcileConfiguration(s *fsm.Shard, g *Group) bool {
	id := GroupID(s.Number)
	for _, srv := range g.Servers {
		r, ok := s.Replica(srv.ReplicaID)
		if !ok || srv.Voter || isLost(r) || !p.observed.Alive[r.GetNodeId()] {
			continue
		}
		if srv.CaughtUp {
			if !p.removeLost(s, g) {
				p.planMembershipChange(id, nodev1.MembershipChange_MEMBERSHIP_CHANGE_PROMOTE, srv.ReplicaID)
			}
			return true
		}
		p.busy[id] = true // The replica is catching up.
	}
	for _, r := range s.Replicas {
		if _, ok := g.server(r.GetReplicaId()); ok || isLost(r) {
			continue
		}
		if isStarted(r) && p.observed.Alive[r.GetNodeId()] {
			p.planMembershipChange(id, nodev1.MembershipChange_MEMBERSHIP_CHANGE_ADD_NONVOTER, r.GetReplicaId())
			return true
		}
		p.busy[id] = p.busy[id] || p.observed.Alive[r.GetNodeId()] // A live node is about to start the replica.
	}
	for _, srv := range g.Servers {
		r, ok := s.Replica(srv.ReplicaID)
		lostNonVoter := ok && isLost(r) && !srv.Voter
		if (!ok || lostNonVoter) && p.remove(id, srv, p.healthyVoter(s)) {
			return true
		}
	}
	return false
}

// removeLost removes a lost voter before its replacement is promoted. The lost replica can never vote again, and
// keeping it would increase the quorum size.
func (p *planner) removeLost(s *fsm.Shard, g *Group) bool {
	for _, srv := range g.voters() {
		if r, ok := s.Replica(srv.ReplicaID); ok && isLost(r) && p.remove(GroupID(s.Number), srv, p.healthyVoter(s)) {
			return true
		}
	}
	return false
}

// shouldKeep reports whether a replica is not lost, and its node is neither leaving nor due for replacement.
func (p *planner) shouldKeep(r *metav1.Replica) bool {
	return !isLost(r) && !p.isLeaving(r.GetNodeId()) && !p.observed.dueForReplacement(r.GetNodeId())
}

// addDesiredReplicas adds desired replicas to a shard that has too few, if nodes are available for them. It reports
// whether it added any.
func (p *planner) addDesiredReplicas(s *fsm.Shard) bool {
	taken := make(map[string]bool)
	healthy := 0
	for _, r := range s.Replicas {
		if p.shouldKeep(r) {
			healthy++
		}
		if !isLost(r) {
			taken[r.GetNodeId()] = true
		}
	}
	desired := slices.Clone(s.Replicas)
	for healthy < min(fsm.ReplicationFactor, countMembers(p.view)) && len(desired) < fsm.MaxReplicas {
		nodeID, ok := p.pickNode(taken, nil)
		if !ok {
			break
		}
		taken[nodeID] = true
		p.load[nodeID]++
		desired = append(desired, p.newReplica(nodeID))
		healthy++
	}
	if len(desired) == len(s.Replicas) {
		return false
	}
	p.proposeReplicas(s, desired)
	return true
}

func (p *planner) proposeReplicas(s *fsm.Shard, replicas []*metav1.Replica) {
	p.add(GroupID(s.Number), &Propose{Command: fsm.NewCommand(&metav1.SetShardReplicas{Shard: s.Number, Replicas: replicas, Version: s.Version})})
}

// unlist reduces a shard's desired replicas to those in keep, after the Raft group has removed the others. The order
// matters because a node does not restart a replica that is no longer desired, and the group may need it for a quorum.
func (p *planner) unlist(s *fsm.Shard, keep []*metav1.Replica) {
	if id := GroupID(s.Number); p.observed.group(id).Outdated {
		p.busy[id] = true // The replicas may be members of a newer configuration.
		return
	}
	p.proposeReplicas(s, keep)
}

// retainedReplicas returns the desired replicas that are voters, and for which shouldKeep is true.
func (p *planner) retainedReplicas(s *fsm.Shard, g *Group) []*metav1.Replica {
	return slices.DeleteFunc(slices.Clone(s.Replicas), func(r *metav1.Replica) bool {
		srv, _ := g.server(r.GetReplicaId())
		return !srv.Voter || !p.shouldKeep(r)
	})
}

// isReplaced reports whether a replica should go, and the shard has enough voters without it.
func (p *planner) isReplaced(r *metav1.Replica, retained []*metav1.Replica) bool {
	return !p.shouldKeep(r) && len(retained) >= min(fsm.ReplicationFactor, countMembers(p.view))
}

// unlistRemovedReplica completes the work of removeDesiredReplica, and reports whether there is any.
//
// A replica that the Raft group has removed looks like one that it has yet to add. The two need not be told apart,
// because a new replica is not worth adding either if it would be the next one to be removed.
func (p *planner) unlistRemovedReplica(s *fsm.Shard, g *Group) bool {
	retained := p.retainedReplicas(s, g)
	for _, r := range s.Replicas {
		if _, member := g.server(r.GetReplicaId()); member || isLost(r) {
			continue
		}
		surplus := len(retained) >= fsm.ReplicationFactor && p.replicaToRemove(append(slices.Clip(retained), r), g) == r
		if surplus || p.isReplaced(r, retained) {
			p.load[r.GetNodeId()]--
			p.unlist(s, without(s.Replicas, r))
			return true
		}
	}
	return false
}

// removeDesiredReplica starts to remove one desired replica: an unhealthy replica that has been replaced, or a surplus
// one. It stays desired until the Raft group has removed it.
func (p *planner) removeDesiredReplica(s *fsm.Shard, g *Group) {
	for _, r := range s.Replicas {
		if srv, _ := g.server(r.GetReplicaId()); isLost(r) && !srv.Voter {
			p.proposeReplicas(s, without(s.Replicas, r)) // The replica never runs again, so no quorum can depend on it.
			return
		}
	}
	retained := p.retainedReplicas(s, g)
	var r *metav1.Replica
	switch i := slices.IndexFunc(s.Replicas, func(r *metav1.Replica) bool { return p.isReplaced(r, retained) }); {
	case i >= 0:
		r = s.Replicas[i]
	case len(retained) > fsm.ReplicationFactor:
		r = p.replicaToRemove(retained, g)
	default:
		return
	}
	if srv, member := g.server(r.GetReplicaId()); member && p.remove(GroupID(s.Number), srv, p.healthyVoter(s)) && !isLost(r) {
		p.load[r.GetNodeId()]--
	}
}

// replicaToRemove chooses a surplus replica. In order of priority, it prefers a node that is down, the zone with the
// most replicas, the most loaded node, and a follower.
func (p *planner) replicaToRemove(replicas []*metav1.Replica, g *Group) *metav1.Replica {
	nodes := make(map[string]bool)
	for _, r := range replicas {
		nodes[r.GetNodeId()] = true
	}
	zones := p.zonesOf(nodes)
	key := func(r *metav1.Replica) [4]int {
		k := [4]int{0, 0, p.load[r.GetNodeId()], 0}
		if !p.observed.Alive[r.GetNodeId()] {
			k[0] = 1
		}
		if n, ok := p.view.Node(r.GetNodeId()); ok {
			k[1] = zones[n.Zone]
		}
		if r.GetReplicaId() != g.Leader {
			k[3] = 1
		}
		return k
	}
	return slices.MaxFunc(replicas, func(a, b *metav1.Replica) int {
		ka, kb := key(a), key(b)
		return cmp.Or(slices.Compare(ka[:], kb[:]), cmp.Compare(a.GetNodeId(), b.GetNodeId()))
	})
}

func without(replicas []*metav1.Replica, drop *metav1.Replica) []*metav1.Replica {
	return slices.DeleteFunc(slices.Clone(replicas), func(r *metav1.Replica) bool { return r == drop })
}
