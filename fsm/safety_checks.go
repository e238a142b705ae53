package fsm

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// This file holds the rules for an operator's changes to the nodes and shards. From FeatureLevelSafeguards, Apply
// enforces them, because two requests that are each safe may be unsafe together. The rules can therefore change only with
// a new feature level. The proposer calls the exported functions too, since Apply does not check below that level.

const (
	// ReplicationFactor is the number of replicas per shard, if there are enough nodes.
	ReplicationFactor = 3
	// maxReplicasPerNode limits the shards that a cluster adds after its bootstrap. Even an idle replica costs CPU time
	// and memory.
	maxReplicasPerNode = 32
)

// CountNodes returns the number of nodes that are in one of the states, whether or not they are alive.
func (v *View) CountNodes(states ...NodeState) (count int) {
	for _, n := range v.nodes {
		if slices.Contains(states, n.State) {
			count++
		}
	}
	return count
}

// ShardCapacity returns the number of shards up to which the cluster may grow with its active nodes.
func (v *View) ShardCapacity() int {
	return maxReplicasPerNode * max(v.CountNodes(NodeActive), ReplicationFactor) / ReplicationFactor
}

// UnusedShardNumbers returns how many more shards the cluster can add in its lifetime.
func (v *View) UnusedShardNumbers() int { return MaxShards - int(v.NumShards()) }

// HostedOn reports whether a node hosts one of the shard's desired replicas. Lost replicas do not count.
func (s *Shard) HostedOn(nodeID string) bool {
	return slices.ContainsFunc(s.Replicas, func(r *metav1.Replica) bool {
		return r.GetNodeId() == nodeID && r.GetState() != metav1.ReplicaState_REPLICA_STATE_LOST
	})
}

func (v *View) shardsHostedOn(nodeID string) []*Shard {
	return slices.DeleteFunc(v.Shards(), func(s *Shard) bool { return !s.HostedOn(nodeID) })
}

// checkNodeState rejects a change of a node's state that is unsafe or would undo another operation.
func (v *View) checkNodeState(n *Node, c *metav1.SetNodeState) *Rejection {
	switch {
	case n.State == c.GetState(): // a retry
		return nil
	case c.GetForShrink():
		if n.ID == v.scaling.ShrinkTo || len(v.shardsHostedOn(n.ID)) > 0 {
			return wrongState("node %s stays in the cluster, because the shrink to node %s still needs it", n.ID, v.scaling.ShrinkTo)
		}
		return nil
	}
	if r := v.checkTransition(n.ID, c.GetState()); r != nil || c.GetState() == NodeActive {
		return r
	}
	return v.checkDrain(n.ID, func(id string) bool { return !slices.Contains(c.GetDownNodes(), id) })
}

// CheckTransition returns a *Rejection if giving a node the state would end its decommission by accident or too late.
func (v *View) CheckTransition(nodeID string, state NodeState) error {
	return v.checkTransition(nodeID, state).orNil()
}

func (v *View) checkTransition(nodeID string, state NodeState) *Rejection {
	switch n, ok := v.Node(nodeID); {
	case !ok || n.State != NodeDecommissioning:
	case state == NodeDraining:
		return wrongState("cannot drain node %s: it is being decommissioned; to keep it in the cluster, undrain it first", nodeID)
	case state == NodeActive && v.shrinkIsFinal():
		return wrongState("cannot undrain node %s: the shrink to node %s is already removing it", nodeID, v.scaling.ShrinkTo)
	}
	return nil
}

// CheckDrain checks whether a node can be drained or decommissioned. It returns a *Rejection unless other live, active
// nodes can take over all of the node's replicas.
func (v *View) CheckDrain(nodeID string, alive func(nodeID string) bool) error {
	return v.checkDrain(nodeID, alive).orNil()
}

func (v *View) checkDrain(nodeID string, alive func(nodeID string) bool) *Rejection {
	node, ok := v.Node(nodeID)
	if !ok {
		return nodeNotFound(nodeID)
	}
	if target := v.scaling.ShrinkTo; target != "" {
		return cannotPlace("cannot drain node %s while the cluster is shrinking to node %s", nodeID, target)
	}
	others := slices.DeleteFunc(v.Nodes(), func(n *Node) bool { return n.ID == nodeID || n.State != NodeActive || !alive(n.ID) })
	if want := min(ReplicationFactor, v.CountNodes(NodeActive, NodeDraining)); node.State == NodeActive && len(others) < want {
		return cannotPlace("cannot drain node %s: %d other active nodes are alive, but %d are needed; add a node first", nodeID, len(others), want)
	}
	for _, s := range v.shardsHostedOn(nodeID) {
		// During a move the shard has a surplus replica, so the other replicas may already be enough.
		if len(others) < ReplicationFactor && !slices.ContainsFunc(others, func(n *Node) bool { return !s.HostedOn(n.ID) }) {
			return cannotPlace("cannot drain node %s: no other live, active node can take its replica of shard %d; add a node first", nodeID, s.Number)
		}
	}
	return nil
}

// checkScaling rejects new scaling settings that conflict with the state of the cluster.
func (v *View) checkScaling(next Scaling) *Rejection {
	if next.ShardTarget != v.scaling.ShardTarget && next.ShardTarget != 0 {
		if r := v.checkShardCount(next.ShardTarget); r != nil {
			return r
		}
	}
	if next.ShrinkTo != v.scaling.ShrinkTo && next.ShrinkTo != "" {
		return v.checkShrink(next.ShrinkTo)
	}
	return nil
}

// CheckShardCount returns a *Rejection unless the cluster can change to the given number of shards.
func (v *View) CheckShardCount(shards uint32) error { return v.checkShardCount(shards).orNil() }

func (v *View) checkShardCount(shards uint32) *Rejection {
	if r := v.requireMoves(); r != nil {
		return r
	}
	switch n, current := int(shards), len(v.ShardNumbers()); {
	case n < 1 || n > MaxShards:
		return invalid("shards", "got %d; must be between 1 and %d", n, MaxShards)
	case v.scaling.ShrinkTo != "":
		return cannotPlace("cannot change the number of shards while the cluster is shrinking to node %s", v.scaling.ShrinkTo)
	case n > current+v.UnusedShardNumbers():
		return cannotPlace("cannot grow to %d shards: the cluster has %d shards and %d unused shard numbers, and it never reuses the number of a retired shard",
			n, current, v.UnusedShardNumbers())
	case n > max(current, v.ShardCapacity()):
		return cannotPlace("cannot grow to %d shards: the limit of %d replicas per node allows %d shards on %d active nodes; add nodes first",
			n, maxReplicasPerNode, v.ShardCapacity(), v.CountNodes(NodeActive))
	}
	return nil
}

// CheckShrink returns a *Rejection unless the cluster can shrink to the given node. The caller must check that the node
// is alive and can lead the shards.
func (v *View) CheckShrink(nodeID string) error { return v.checkShrink(nodeID).orNil() }

func (v *View) checkShrink(nodeID string) *Rejection {
	if r := v.requireMoves(); r != nil {
		return r
	}
	scaling, shards := v.scaling, len(v.ShardNumbers())
	switch node, ok := v.Node(nodeID); {
	case !ok:
		return nodeNotFound(nodeID)
	case scaling.ShrinkTo == nodeID:
	case scaling.ShrinkTo != "":
		return cannotPlace("cannot shrink to node %s: the cluster is already shrinking to node %s", nodeID, scaling.ShrinkTo)
	case node.State != NodeActive:
		return cannotPlace("cannot shrink to node %s: the node is being drained or decommissioned", nodeID)
	case len(v.ShardsIn(ShardActive)) != shards || scaling.ShardTarget != 0 && int(scaling.ShardTarget) < shards:
		return cannotPlace("cannot shrink to node %s: shards are being added or retired; wait until that has finished", nodeID)
	case shards > max(len(v.shardsHostedOn(nodeID)), maxReplicasPerNode):
		return cannotPlace("cannot shrink to node %s: it would hold %d replicas, but the limit is %d; reduce the number of shards first",
			nodeID, shards, maxReplicasPerNode)
	}
	return nil
}

// checkBalancerMove rejects a move that an operator has ruled out since the balancer planned it.
func (v *View) checkBalancerMove(mv *Move) *Rejection {
	if v.scaling.Balance != BalanceOn || v.scaling.ShrinkTo != "" {
		return cannotMove("the balancer is not on, or the cluster is shrinking")
	}
	for _, id := range mv.Partitions {
		if p, ok := v.Partition(id); ok && p.Pinned {
			return cannotMove("partition id %d is pinned", id)
		}
	}
	return nil
}

func cannotPlace(format string, args ...any) *Rejection {
	return reject(reason.CannotPlaceReplicas, format, args...)
}
