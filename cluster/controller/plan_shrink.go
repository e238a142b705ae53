package controller

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// A shrink reduces the cluster to one node, the target. It has four stages, and the planner derives the current one from
// the metadata and the observation, so any controller can continue it:
//
//  1. The target becomes a voter and then the leader of every Raft group.
//  2. The shards lose their other voters, one shard after another. The leader uploads its records before it removes the
//     first voter.
//  3. The metadata group loses its other voters.
//  4. The other nodes are decommissioned, and Scaling.ShrinkTo is cleared.
//
// Until the last stage the other nodes stay active. If the operator cancels the shrink, the controller therefore gives
// them their replicas back. The state machine decides between a cancellation and the start of the last stage.

// shrinkTarget returns the node to which the cluster is shrinking. While that node is down, it returns false, so that
// the controller maintains the other replicas as usual.
func (p *planner) shrinkTarget() (*fsm.Node, bool) {
	n, ok := p.view.Node(p.view.Scaling().ShrinkTo)
	return n, ok && p.usable(n)
}

// abandonShrink ends a shrink whose target is no longer an active node.
func (p *planner) abandonShrink() {
	if target := p.view.Scaling().ShrinkTo; target != "" && p.isLeaving(target) {
		p.endShrink()
	}
}

func (p *planner) endShrink() {
	p.add(Metadata, &Propose{Command: fsm.NewCommand(&metav1.SetScaling{ShrinkTo: new("")})})
}

// planShrink plans the next steps of a shrink. It replaces the usual planning of members and leaders.
func (p *planner) planShrink(target *fsm.Node) {
	gathered := p.gatherMetadata(target) && len(p.view.Shards()) == len(p.view.ShardNumbers())
	for _, s := range p.view.Shards() {
		gathered = p.gatherShard(s, target) && gathered
	}
	// A group with two voters is unavailable if either of them stops, so its reduction never waits for other groups.
	for _, s := range p.view.Shards() {
		g := p.observed.group(GroupID(s.Number))
		begun := len(g.voters()) < min(len(s.Replicas), fsm.ReplicationFactor)
		if begun && fsm.NodeOf(g.Leader) == target.ID && p.reduceShard(s) {
			return
		}
	}
	meta := p.observed.group(Metadata)
	if len(meta.voters()) == 2 && meta.Leader == target.MetadataReplicaID && p.reduceMetadata() {
		return
	}
	if !gathered || slices.ContainsFunc(p.view.Shards(), p.reduceShard) || p.reduceMetadata() {
		return
	}
	p.removeOtherNodes(target)
}

// gatherMetadata makes the target the leader of the metadata group, and reports whether it already is.
func (p *planner) gatherMetadata(target *fsm.Node) bool {
	g := p.observed.group(Metadata)
	switch s, member := g.server(target.MetadataReplicaID); {
	case !g.Known():
	case g.Leader == target.MetadataReplicaID:
		return true
	case !member:
		p.planMembershipChange(Metadata, nodev1.MembershipChange_MEMBERSHIP_CHANGE_ADD_NONVOTER, target.MetadataReplicaID)
	case s.Voter:
		p.add(Metadata, &Transfer{Group: Metadata, Leader: g.Leader, To: s.ReplicaID})
	case !s.CaughtUp:
		p.busy[Metadata] = true
	case !p.removeReplaced(g):
		p.planMembershipChange(Metadata, nodev1.MembershipChange_MEMBERSHIP_CHANGE_PROMOTE, s.ReplicaID)
	}
	return false
}

// gatherShard makes the target the leader of a shard, and reports whether it already is.
func (p *planner) gatherShard(s *fsm.Shard, target *fsm.Node) bool {
	id := GroupID(s.Number)
	g := p.observed.group(id)
	i := slices.IndexFunc(s.Replicas, func(r *metav1.Replica) bool { return r.GetNodeId() == target.ID && !isLost(r) })
	switch {
	case p.busy[id] || s.Initial != "" || !g.Known():
	case i < 0 && len(s.Replicas) >= fsm.MaxReplicas:
		p.planShard(s)
	case i < 0:
		p.proposeReplicas(s, append(slices.Clip(s.Replicas), p.newReplica(target.ID)))
	case g.Leader == s.Replicas[i].GetReplicaId():
		return true
	default:
		if srv, _ := g.server(s.Replicas[i].GetReplicaId()); srv.Voter {
			p.add(id, &Transfer{Group: id, Leader: g.Leader, To: srv.ReplicaID})
		} else {
			p.reconcileConfiguration(s, g)
		}
	}
	p.busy[id] = true
	return false
}

// reduceShard plans the next step toward a shard that has only its leader, and reports whether there is work left.
func (p *planner) reduceShard(s *fsm.Shard) bool {
	id := GroupID(s.Number)
	g := p.observed.group(id)
	leader, desired := s.Replica(g.Leader)
	switch {
	case p.busy[id] || !desired:
		return false
	case len(g.Servers) > 1:
		p.removeFollower(id, g.Servers, p.healthyVoter(s))
	case len(s.Replicas) > 1:
		p.unlist(s, []*metav1.Replica{leader})
	default:
		return false
	}
	return true
}

// reduceMetadata removes a voter other than the leader from the metadata group, and reports whether there is one.
func (p *planner) reduceMetadata() bool {
	voters := p.observed.group(Metadata).voters()
	if len(voters) <= 1 {
		return false
	}
	p.removeFollower(Metadata, voters, p.metadataReplicaAlive)
	return true
}

// removeFollower removes one of the servers that is not the leader. It removes healthy voters last, because they keep
// the quorum.
func (p *planner) removeFollower(id GroupID, servers []Server, healthy func(replicaID string) bool) {
	p.busy[id] = true
	for _, healthyVoters := range []bool{false, true} {
		for _, s := range servers {
			if s.ReplicaID != p.observed.group(id).Leader && (s.Voter && healthy(s.ReplicaID)) == healthyVoters && p.remove(id, s, healthy) {
				return
			}
		}
	}
}

// removeOtherNodes decommissions all nodes except the target, and ends the shrink once they are gone. The nodes first
// rejoin the metadata group as non-voters, so that they learn of their removal.
func (p *planner) removeOtherNodes(target *fsm.Node) {
	if p.addMetadata(p.observed.group(Metadata)) {
		return
	}
	nodes := p.view.Nodes()
	if len(nodes) == 1 {
		p.endShrink()
		return
	}
	for _, n := range nodes {
		if n.ID != target.ID && n.State != fsm.NodeDecommissioning {
			p.add(Metadata, &Propose{Command: fsm.NewCommand(&metav1.SetNodeState{NodeId: n.ID, State: fsm.NodeDecommissioning, ForShrink: true})})
		}
	}
	p.removeNodes()
}
