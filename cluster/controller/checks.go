package controller

import (
	"fmt"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// maxReplicasPerNode limits the shards that a cluster adds after its bootstrap. Even an idle replica costs CPU time and
// memory.
const maxReplicasPerNode = 32

// CheckShardCount returns a *fsm.Rejection unless the cluster can change to the given number of shards.
func CheckShardCount(view *fsm.View, shards uint32) error {
	if err := view.CheckMoves(); err != nil {
		return err
	}
	current, nodes := len(view.ShardNumbers()), countActive(view)
	switch n := int(shards); {
	case n < 1 || n > fsm.MaxShards:
		return &fsm.Rejection{
			Reason: reason.InvalidField, Field: "shards", Message: fmt.Sprintf("shards: got %d; must be between 1 and %d", n, fsm.MaxShards),
		}
	case view.Scaling().ShrinkTo != "":
		return cannotPlace("cannot change the number of shards while the cluster is shrinking to node %s", view.Scaling().ShrinkTo)
	case n > current+unusedShardNumbers(view):
		return cannotPlace("cannot grow to %d shards: the cluster has %d shards and %d unused shard numbers, and it never reuses the number of a retired shard",
			n, current, unusedShardNumbers(view))
	case n > max(current, shardCapacity(nodes)):
		return cannotPlace("cannot grow to %d shards: the limit of %d replicas per node allows %d shards on %d active nodes; add nodes first",
			n, maxReplicasPerNode, shardCapacity(nodes), nodes)
	}
	return nil
}

// CheckShrink returns a *fsm.Rejection unless the cluster can shrink to the given node. The caller must check that the
// node is alive.
func CheckShrink(view *fsm.View, nodeID string) error {
	if err := view.CheckMoves(); err != nil {
		return err
	}
	node, ok := view.Node(nodeID)
	scaling, shards := view.Scaling(), len(view.ShardNumbers())
	switch {
	case !ok:
		return nodeNotFound(nodeID)
	case scaling.ShrinkTo == nodeID:
		return nil
	case scaling.ShrinkTo != "":
		return cannotPlace("cannot shrink to node %s: the cluster is already shrinking to node %s", nodeID, scaling.ShrinkTo)
	case node.State != fsm.NodeActive:
		return cannotPlace("cannot shrink to node %s: the node is being drained or decommissioned", nodeID)
	case len(view.ShardsIn(fsm.ShardActive)) != shards || scaling.ShardTarget != 0 && int(scaling.ShardTarget) < shards:
		return cannotPlace("cannot shrink to node %s: shards are being added or retired; wait until that has finished", nodeID)
	}
	hosted := 0
	for _, s := range view.Shards() {
		if hostsReplica(s, nodeID) {
			hosted++
		}
	}
	if shards > max(hosted, maxReplicasPerNode) {
		return cannotPlace("cannot shrink to node %s: it would hold %d replicas, but the limit is %d; reduce the number of shards first",
			nodeID, shards, maxReplicasPerNode)
	}
	return nil
}

// shardCapacity returns the number of shards up to which a cluster with this many active nodes may grow.
func shardCapacity(nodes int) int {
	return maxReplicasPerNode * max(nodes, replicationFactor) / replicationFactor
}

func unusedShardNumbers(view *fsm.View) int { return fsm.MaxShards - int(view.NumShards()) }

// countActive counts the nodes that are not being drained or decommissioned, whether or not they are alive.
func countActive(view *fsm.View) int {
	n := 0
	for _, node := range view.Nodes() {
		if node.State == fsm.NodeActive {
			n++
		}
	}
	return n
}

func nodeNotFound(nodeID string) error {
	return &fsm.Rejection{Reason: reason.NodeNotFound, Message: fmt.Sprintf("node %q does not exist", nodeID)}
}
