package controller

import (
	"cmp"
	"math"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// planner derives the actions for one observation. It performs no I/O.
type planner struct {
	view     *fsm.View
	observed *Observation
	actions  []Action
	busy     map[GroupID]bool // groups with a planned action or a change in progress
	// load counts the replicas of each node, including the changes planned so far.
	load map[string]int
	// handicaps holds the fsm.View.LeaderHandicap of each node, less the lowest one among the usable nodes.
	handicaps map[string]int
}

func newPlanner(view *fsm.View, o *Observation) *planner {
	p := &planner{view: view, observed: o, busy: make(map[GroupID]bool), load: make(map[string]int)}
	for _, s := range view.Shards() {
		for _, r := range s.Replicas {
			if !isLost(r) {
				p.load[r.GetNodeId()]++
			}
		}
	}
	p.handicaps = make(map[string]int)
	lowest := math.MaxInt
	for _, n := range view.Nodes() {
		p.handicaps[n.ID] = view.LeaderHandicap(n.ID, o.Fitness[n.ID].Faults)
		if p.usable(n) {
			lowest = min(lowest, p.handicaps[n.ID])
		}
	}
	for id := range p.handicaps {
		p.handicaps[id] -= lowest
	}
	return p
}

// handicapOf returns the handicap of a replica's node.
func (p *planner) handicapOf(replicaID string) int { return p.handicaps[fsm.NodeOf(replicaID)] }

// addsSecondHandicap reports whether a replica on a node would be the second of a shard that is unfit to lead. One
// failure could then leave the shard without a leader for some clients. taken holds the shard's nodes.
func (p *planner) addsSecondHandicap(nodeID string, taken map[string]bool) bool {
	for id, included := range taken {
		if included && p.handicaps[id] > 0 {
			return p.handicaps[nodeID] > 0
		}
	}
	return false
}

// falseFirst is a comparison function that orders false before true.
func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	default:
		return 1
	}
}

// plan returns the next actions, which may run concurrently. Each Raft group gets at most one change of its members or
// desired replicas.
func (p *planner) plan() []Action {
	if p.view.ClusterID() == "" {
		return nil
	}
	p.raiseFeatureLevel()
	if target, ok := p.shrinkTarget(); ok {
		p.createShards()
		p.planShrink(target)
	} else {
		p.planMetadata()
		p.createShards()
		for _, s := range p.view.Shards() {
			p.planShard(s)
		}
		p.balanceReplicas()
		p.spreadLeaders()
		p.removeNodes()
		p.abandonShrink()
	}
	if p.view.CheckMoves() == nil {
		p.cancelStuckMoves()
		if !p.planShardCount() {
			p.emptyDrainingShards()
			p.balanceSlots()
		}
	}
	return p.actions
}

// raiseFeatureLevel switches the cluster to the highest level that all nodes support. It does not mark any Raft group
// as busy.
func (p *planner) raiseFeatureLevel() {
	nodes := p.view.Nodes()
	if len(nodes) == 0 {
		return
	}
	level := uint32(fsm.FeatureLevel)
	for _, n := range nodes {
		level = min(level, n.FeatureLevel)
	}
	if level > p.view.FeatureLevel() {
		p.actions = append(p.actions, &Propose{Command: p.view.FeatureLevelCommand(level)})
	}
}

func (p *planner) add(id GroupID, a Action) {
	p.busy[id] = true
	p.actions = append(p.actions, a)
}

// stable reports whether a Raft group has a known leader and no planned or ongoing change.
func (p *planner) stable(id GroupID) bool { return !p.busy[id] && p.observed.group(id).Known() }

// inProgress reports whether a change is in progress, so that the next pass should run soon.
func (p *planner) inProgress() bool { return len(p.busy) > 0 }

func isLost(r *metav1.Replica) bool { return r.GetState() == metav1.ReplicaState_REPLICA_STATE_LOST }

func isStarted(r *metav1.Replica) bool {
	return r.GetState() == metav1.ReplicaState_REPLICA_STATE_STARTED
}

// usable reports whether a node may receive replicas.
func (p *planner) usable(n *fsm.Node) bool {
	return n.State == metav1.NodeState_NODE_STATE_ACTIVE && p.observed.Alive[n.ID]
}

func (p *planner) nodeUsable(nodeID string) bool {
	n, ok := p.view.Node(nodeID)
	return ok && p.usable(n)
}

// isLeaving reports whether replicas must be moved off a node.
func (p *planner) isLeaving(nodeID string) bool {
	n, ok := p.view.Node(nodeID)
	return !ok || n.State != metav1.NodeState_NODE_STATE_ACTIVE
}

// countMembers counts the nodes that are not being decommissioned, whether or not they are alive.
func countMembers(view *fsm.View) int { return view.CountNodes(fsm.NodeActive, fsm.NodeDraining) }

// pickNode returns the best node for another replica, excluding the nodes in taken, or false if there is none. It
// prefers, in this order, a node without a fault, the least used zone, a node that leaves the shard two replicas
// that are fit to lead, the least loaded node, and the node with the fewest leads, which may be nil.
func (p *planner) pickNode(taken map[string]bool, leads map[string]int) (string, bool) {
	staying := make(map[string]bool) // The zone of a replica that is being replaced is free for its successor.
	for id, included := range taken {
		staying[id] = included && !p.isLeaving(id) && !p.observed.dueForReplacement(id)
	}
	zones := p.zonesOf(staying)
	var candidates []*fsm.Node
	for _, n := range p.view.Nodes() {
		if p.usable(n) && !taken[n.ID] {
			candidates = append(candidates, n)
		}
	}
	if len(candidates) == 0 {
		return "", false
	}
	return slices.MinFunc(candidates, func(a, b *fsm.Node) int {
		return cmp.Or(
			falseFirst(p.observed.Fitness[a.ID].Faults != 0, p.observed.Fitness[b.ID].Faults != 0),
			cmp.Compare(zones[a.Zone], zones[b.Zone]),
			falseFirst(p.addsSecondHandicap(a.ID, staying), p.addsSecondHandicap(b.ID, staying)),
			cmp.Compare(p.load[a.ID], p.load[b.ID]),
			cmp.Compare(leads[a.ID], leads[b.ID]),
			cmp.Compare(a.ID, b.ID),
		)
	}).ID, true
}

// zonesOf counts how many of the nodes are in each zone.
func (p *planner) zonesOf(nodes map[string]bool) map[string]int {
	zones := make(map[string]int)
	for id, included := range nodes {
		if n, ok := p.view.Node(id); ok && included {
			zones[n.Zone]++
		}
	}
	return zones
}

func (p *planner) planMembershipChange(id GroupID, change nodev1.MembershipChange, replicaID string) {
	g := p.observed.group(id)
	p.add(id, &ChangeMembership{Group: id, Leader: g.Leader, Change: change, ReplicaID: replicaID, Index: g.Index})
}

// remove plans the removal of a server from a Raft group, provided that a healthy majority remains. If the server is
// the leader, remove plans a leader transfer instead. It reports whether it planned an action.
func (p *planner) remove(id GroupID, s Server, healthy func(replicaID string) bool) bool {
	g := p.observed.group(id)
	if s.Voter && !g.majorityWithout(s.ReplicaID, healthy) {
		return false
	}
	if s.ReplicaID == g.Leader {
		return p.transfer(id, healthy)
	}
	p.planMembershipChange(id, nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE, s.ReplicaID)
	return true
}

// transfer plans a leader transfer to a healthy voter, preferring the lowest handicap, then a node that is not
// recovering, and then the node that leads the fewest shards. It returns false if no other voter is healthy.
func (p *planner) transfer(id GroupID, healthy func(replicaID string) bool) bool {
	g := p.observed.group(id)
	leads := p.leaderCounts()
	var targets []string
	for _, s := range g.voters() {
		if s.ReplicaID != g.Leader && healthy(s.ReplicaID) {
			targets = append(targets, s.ReplicaID)
		}
	}
	if len(targets) == 0 {
		return false
	}
	slices.SortStableFunc(targets, func(a, b string) int {
		return cmp.Or(
			cmp.Compare(p.handicapOf(a), p.handicapOf(b)),
			falseFirst(!p.acceptsLeader(fsm.NodeOf(a)), !p.acceptsLeader(fsm.NodeOf(b))),
			cmp.Compare(leads[fsm.NodeOf(a)], leads[fsm.NodeOf(b)]),
		)
	})
	p.add(id, &Transfer{Group: id, Leader: g.Leader, To: targets[0], Fallbacks: targets[1:]})
	return true
}

// leaderCounts counts the shards that each node leads.
func (p *planner) leaderCounts() map[string]int {
	leads := make(map[string]int)
	for _, s := range p.view.Shards() {
		if g := p.observed.group(GroupID(s.Number)); g.Known() {
			leads[fsm.NodeOf(g.Leader)]++
		}
	}
	return leads
}

// removeNodes removes each decommissioning node that no longer holds any replica.
func (p *planner) removeNodes() {
	for _, n := range p.view.Nodes() {
		if n.State != metav1.NodeState_NODE_STATE_DECOMMISSIONING || !p.isRemovable(n) {
			continue
		}
		p.busy[Metadata] = true
		p.actions = append(p.actions, &Propose{Command: fsm.NewCommand(&metav1.RemoveNode{NodeId: n.ID, Incarnation: n.Incarnation})})
	}
}

// isRemovable reports whether a node is known to have no desired or actual shard replica and no vote in the metadata
// group.
func (p *planner) isRemovable(n *fsm.Node) bool {
	meta := p.observed.group(Metadata)
	if !meta.Known() {
		return false
	}
	if s, ok := meta.server(n.MetadataReplicaID); ok && s.Voter {
		return false
	}
	for _, s := range p.view.Shards() {
		if slices.ContainsFunc(s.Replicas, func(r *metav1.Replica) bool { return r.GetNodeId() == n.ID }) {
			return false
		}
		g := p.observed.group(GroupID(s.Number))
		if !g.Known() || slices.ContainsFunc(g.Servers, func(s Server) bool { return fsm.NodeOf(s.ReplicaID) == n.ID }) {
			return false
		}
	}
	return true
}
