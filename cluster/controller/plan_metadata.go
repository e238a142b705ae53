package controller

import (
	"cmp"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// desiredVoters returns the number of metadata voters.
func (p *planner) desiredVoters() int {
	members, staying := make(map[string]bool), make(map[string]bool)
	for _, n := range p.view.Nodes() {
		members[n.ID], staying[n.ID] = n.State != fsm.NodeDecommissioning, p.shouldRemainVoter(n.MetadataReplicaID)
	}
	switch count := countMembers(p.view); {
	case count >= 5 && !isLopsided(p.zonesOf(members)) && !isLopsided(p.zonesOf(staying)):
		return 5
	case count >= 3:
		return 3
	default:
		return 1
	}
}

// isLopsided reports whether three voters would survive the loss of any zone, whereas three of five would have to share
// one. zones holds the number of nodes in each zone.
func isLopsided(zones map[string]int) bool {
	counts := slices.Sorted(maps.Values(zones))
	return zones[""] == 0 && len(counts) == 3 && counts[1] == 1 && counts[2] >= 3
}

// spreadsVoters reports whether the voters would be spread more evenly over the zones if a non-voter replaced one of
// them. It returns false while a voter is down, because the additional voter raises the quorum until another is demoted.
func (p *planner) spreadsVoters(g *Group, s Server) bool {
	voters := g.voters()
	unsteady := func(v Server) bool { return !p.shouldRemainVoter(v.ReplicaID) || !p.metadataReplicaAlive(v.ReplicaID) }
	if !p.canPromote(s) || len(voters) != p.desiredVoters() || slices.ContainsFunc(voters, unsteady) {
		return false
	}
	own := p.votersInZone(g, s)
	return slices.ContainsFunc(voters, func(v Server) bool { return p.votersInZone(g, v)-own >= minImbalance })
}

// votersInZone counts the retained voters in the zone of a server's node.
func (p *planner) votersInZone(g *Group, s Server) int {
	n, ok := p.metadataNode(s.ReplicaID)
	if !ok {
		return 0
	}
	return p.zonesOf(p.retainedVoters(g))[n.Zone]
}

// metadataNode returns the node whose current metadata replica has this id.
func (p *planner) metadataNode(replicaID string) (*fsm.Node, bool) {
	n, ok := p.view.Node(fsm.NodeOf(replicaID))
	if !ok || n.MetadataReplicaID != replicaID {
		return nil, false
	}
	return n, true
}

// metadataReplicaAlive reports whether a metadata replica is the current replica of a live node.
func (p *planner) metadataReplicaAlive(replicaID string) bool {
	n, ok := p.metadataNode(replicaID)
	return ok && p.observed.Alive[n.ID]
}

// shouldRemainVoter reports whether a metadata voter should remain a voter.
func (p *planner) shouldRemainVoter(replicaID string) bool {
	n, ok := p.metadataNode(replicaID)
	return ok && n.State == metav1.NodeState_NODE_STATE_ACTIVE && !p.observed.dueForReplacement(n.ID)
}

// planMetadata plans the next change to the metadata group. The goal is a replica on every node, with 1, 3 or 5 voters
// that are spread evenly over the zones.
func (p *planner) planMetadata() {
	g := p.observed.group(Metadata)
	if !g.Known() {
		return
	}
	want, keep := p.desiredVoters(), len(p.retainedVoters(g))
	if keep < want && p.promoteMetadata(g) {
		return
	}
	if p.addMetadata(g) {
		return
	}
	if p.removeStale(g, keep >= want) {
		return
	}
	if len(g.voters()) > want {
		p.demoteMetadata(g)
		return
	}
	switch {
	case keep >= want:
		if slices.ContainsFunc(g.Servers, func(s Server) bool { return s.CaughtUp && p.spreadsVoters(g, s) }) {
			p.promoteMetadata(g) // The next pass demotes a voter of the zone that has the most.
		}
	case slices.ContainsFunc(g.Servers, p.canPromote) || p.spareMayReturn(g):
		p.busy[Metadata] = true // A non-voter is catching up or may return soon.
	default:
		p.removeDecommissioningVoter(g)
	}
}

// removeReplaced removes a voter whose node has a newer replica. It runs before a promotion, because the old replica
// can never vote again and would only increase the quorum size.
func (p *planner) removeReplaced(g *Group) bool {
	for _, s := range g.voters() {
		n, ok := p.view.Node(fsm.NodeOf(s.ReplicaID))
		if ok && n.MetadataReplicaID != s.ReplicaID && p.remove(Metadata, s, p.metadataReplicaAlive) {
			return true
		}
	}
	return false
}

// spareMayReturn reports whether an active node that is not a voter is alive or has been down only briefly. That node
// may soon be promoted.
func (p *planner) spareMayReturn(g *Group) bool {
	return slices.ContainsFunc(p.view.Nodes(), func(n *fsm.Node) bool {
		s, _ := g.server(n.MetadataReplicaID)
		return !s.Voter && n.State == metav1.NodeState_NODE_STATE_ACTIVE && !p.observed.dueForReplacement(n.ID)
	})
}

// removeDecommissioningVoter removes a decommissioning node from the voters even though no other node can replace it,
// for example because the spare node is dead.
func (p *planner) removeDecommissioningVoter(g *Group) {
	for _, s := range g.voters() {
		n, ok := p.metadataNode(s.ReplicaID)
		if ok && n.State == metav1.NodeState_NODE_STATE_DECOMMISSIONING && p.remove(Metadata, s, p.metadataReplicaAlive) {
			return
		}
	}
}

// retainedVoters returns the nodes that should remain voters.
func (p *planner) retainedVoters(g *Group) map[string]bool {
	keep := make(map[string]bool)
	for _, s := range g.voters() {
		if p.shouldRemainVoter(s.ReplicaID) {
			keep[fsm.NodeOf(s.ReplicaID)] = true
		}
	}
	return keep
}

// nonVotersToCheck returns the metadata non-voters whose progress matters: the candidates for promotion if there are
// too few voters or their zones are uneven, the target of a shrink, and the replicas of removed nodes, which should
// apply their own removal.
func (p *planner) nonVotersToCheck(g *Group) []string {
	tooFewVoters := len(p.retainedVoters(g)) < p.desiredVoters()
	var ids []string
	for _, s := range g.Servers {
		_, known := p.view.Node(fsm.NodeOf(s.ReplicaID))
		wanted := tooFewVoters || p.spreadsVoters(g, s) || fsm.NodeOf(s.ReplicaID) == p.view.Scaling().ShrinkTo
		if !s.Voter && (!known || wanted && p.canPromote(s)) {
			ids = append(ids, s.ReplicaID)
		}
	}
	return ids
}

// canPromote reports whether a non-voter may become a voter.
func (p *planner) canPromote(s Server) bool {
	n, ok := p.metadataNode(s.ReplicaID)
	return ok && !s.Voter && p.usable(n)
}

// promoteMetadata promotes a non-voter that has caught up. It prefers the zone with the fewest voters, then the lowest
// id.
func (p *planner) promoteMetadata(g *Group) bool {
	ready := slices.DeleteFunc(slices.Clone(g.Servers), func(s Server) bool { return !p.canPromote(s) || !s.CaughtUp })
	if len(ready) == 0 {
		return false
	}
	best := slices.MinFunc(ready, func(a, b Server) int {
		return cmp.Or(cmp.Compare(p.votersInZone(g, a), p.votersInZone(g, b)), cmp.Compare(a.ReplicaID, b.ReplicaID))
	})
	if !p.removeReplaced(g) {
		p.planMembershipChange(Metadata, nodev1.MembershipChange_MEMBERSHIP_CHANGE_PROMOTE, best.ReplicaID)
	}
	return true
}

// addMetadata adds a live node's metadata replica to the group as a non-voter.
func (p *planner) addMetadata(g *Group) bool {
	for _, n := range p.view.Nodes() {
		if _, ok := g.server(n.MetadataReplicaID); ok || !p.observed.Alive[n.ID] {
			continue
		}
		p.planMembershipChange(Metadata, nodev1.MembershipChange_MEMBERSHIP_CHANGE_ADD_NONVOTER, n.MetadataReplicaID)
		return true
	}
	return false
}

// removeStale removes a server that is not the current replica of any node. A voter is removed only after it has been
// replaced. The replica of a removed node stays until it has applied the command that removed the node.
func (p *planner) removeStale(g *Group, replaced bool) bool {
	for _, s := range g.Servers {
		if _, ok := p.metadataNode(s.ReplicaID); ok {
			continue
		}
		if s.Voter && !replaced {
			continue
		}
		_, known := p.view.Node(fsm.NodeOf(s.ReplicaID))
		if !s.Voter && !known && s.Responded && !s.CaughtUp {
			p.busy[Metadata] = true
			continue
		}
		if p.remove(Metadata, s, p.metadataReplicaAlive) {
			return true
		}
	}
	return false
}

// demoteMetadata removes a surplus voter, preferring one for which shouldRemainVoter is false, then one that is
// down, and then a follower in the zone with the most voters. The replica is later added back as a non-voter.
func (p *planner) demoteMetadata(g *Group) {
	rank := func(s Server) int {
		switch keeps := p.shouldRemainVoter(s.ReplicaID); {
		case !keeps && !p.metadataReplicaAlive(s.ReplicaID):
			return 0
		case !keeps:
			return 1
		case !p.metadataReplicaAlive(s.ReplicaID):
			return 2
		default:
			return 3
		}
	}
	first := slices.MinFunc(g.voters(), func(a, b Server) int {
		return cmp.Or(
			cmp.Compare(rank(a), rank(b)),
			cmp.Compare(p.votersInZone(g, b), p.votersInZone(g, a)),
			falseFirst(a.ReplicaID == g.Leader, b.ReplicaID == g.Leader),
			cmp.Compare(b.ReplicaID, a.ReplicaID),
		)
	})
	p.remove(Metadata, first, p.metadataReplicaAlive)
}
