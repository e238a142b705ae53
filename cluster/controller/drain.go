package controller

import (
	"fmt"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// CheckDrain checks whether a node can be drained or decommissioned. It returns a *fsm.Rejection unless other live,
// active nodes can take over all of the node's replicas.
func CheckDrain(view *fsm.View, nodeID string, alive func(nodeID string) bool) error {
	node, ok := view.Node(nodeID)
	if !ok {
		return nodeNotFound(nodeID)
	}
	if target := view.Scaling().ShrinkTo; target != "" {
		return cannotPlace("cannot drain node %s while the cluster is shrinking to node %s", nodeID, target)
	}
	var others []*fsm.Node
	for _, n := range view.Nodes() {
		if n.ID != nodeID && n.State == metav1.NodeState_NODE_STATE_ACTIVE && alive(n.ID) {
			others = append(others, n)
		}
	}
	if node.State == metav1.NodeState_NODE_STATE_ACTIVE {
		if want := min(replicationFactor, countMembers(view)); len(others) < want {
			return cannotPlace("cannot drain node %s: %d other active nodes are alive, but %d are needed; add a node first",
				nodeID, len(others), want)
		}
	}
	for _, s := range view.Shards() {
		if !hostsReplica(s, nodeID) {
			continue
		}
		hasFreeNode, otherReplicas := false, 0
		for _, n := range others {
			if hostsReplica(s, n.ID) {
				otherReplicas++
			} else {
				hasFreeNode = true
			}
		}
		// During a move the shard has a surplus replica, so the other replicas may already be enough.
		if !hasFreeNode && otherReplicas < replicationFactor {
			return cannotPlace("cannot drain node %s: no other live, active node can take its replica of shard %d; add a node first",
				nodeID, s.Number)
		}
	}
	return nil
}

func cannotPlace(format string, args ...any) error {
	return &fsm.Rejection{
		Reason:  reason.CannotPlaceReplicas,
		Message: fmt.Sprintf(format, args...),
	}
}

// hostsReplica reports whether a node hosts one of the shard's desired replicas. Lost replicas do not count.
func hostsReplica(s *fsm.Shard, nodeID string) bool {
	return slices.ContainsFunc(s.Replicas, func(r *metav1.Replica) bool { return r.GetNodeId() == nodeID && !isLost(r) })
}
