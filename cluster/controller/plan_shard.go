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

// planShard plans one step for a shard. It changes the desired replicas only after the Raft configuration has caught up
// with them.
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
	if p.moveLeaderOffLeavingNode(s, g) || p.reconcileConfiguration(s, g) || p.busy[id] {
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

// removeDesiredReplica removes one desired replica: an unhealthy replica that has been replaced, or a surplus one.
func (p *planner) removeDesiredReplica(s *fsm.Shard, g *Group) {
	var healthyVoters []*metav1.Replica
	var unhealthy []*metav1.Replica
	for _, r := range s.Replicas {
		srv, inConfiguration := g.server(r.GetReplicaId())
		switch {
		case isLost(r) && (!inConfiguration || !srv.Voter):
			p.proposeReplicas(s, without(s.Replicas, r)) // The replica is not a voter, so the quorum is unaffected.
			return
		case !p.shouldKeep(r):
			unhealthy = append(unhealthy, r)
		case inConfiguration && srv.Voter:
			healthyVoters = append(healthyVoters, r)
		}
	}
	want := min(fsm.ReplicationFactor, countMembers(p.view))
	if len(unhealthy) > 0 && len(healthyVoters) >= want {
		if g.majorityWithout(unhealthy[0].GetReplicaId(), p.healthyVoter(s)) {
			p.proposeReplicas(s, without(s.Replicas, unhealthy[0]))
		}
		return
	}
	if len(unhealthy) > 0 || len(healthyVoters) <= fsm.ReplicationFactor {
		return
	}
	r := p.replicaToRemove(healthyVoters, g)
	if !g.majorityWithout(r.GetReplicaId(), p.healthyVoter(s)) {
		return
	}
	p.load[r.GetNodeId()]--
	p.proposeReplicas(s, without(s.Replicas, r))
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
