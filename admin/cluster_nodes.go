package admin

import (
	"context"
	"fmt"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// EvacuateNode starts moving a node's replicas and leaderships to other nodes, and fails if the other nodes cannot take
// the replicas. state is either fsm.NodeDraining or fsm.NodeDecommissioning. The latter also removes the node from the
// cluster once the node is empty.
func (a *Cluster) EvacuateNode(ctx context.Context, nodeID string, state fsm.NodeState) error {
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return err
	}
	if err := a.meta.Barrier(ctx); err != nil {
		return err
	}
	if err := a.checkNodeExists(ctx, nodeID); err != nil {
		return err
	}
	if err := a.meta.View().CheckTransition(nodeID, state); err != nil {
		return err
	}
	if err := a.cfg.CanLeave(nodeID); err != nil {
		e := reason.New(reason.CannotPlaceReplicas, "cannot move the replicas of node %s to other nodes: %s", nodeID, err).With("node_id", nodeID)
		e.Cause = err
		return e
	}
	return a.setNodeState(ctx, nodeID, state)
}

// UndrainNode lets a drained node hold replicas again.
func (a *Cluster) UndrainNode(ctx context.Context, nodeID string) error {
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return err
	}
	if err := a.checkNodeExists(ctx, nodeID); err != nil {
		return err
	}
	return a.setNodeState(ctx, nodeID, fsm.NodeActive)
}

func (a *Cluster) setNodeState(ctx context.Context, nodeID string, state fsm.NodeState) error {
	var down []string
	for _, n := range a.meta.View().Nodes() {
		if !a.locator.Alive(n.ID) {
			down = append(down, n.ID)
		}
	}
	change := fmt.Sprintf("set node %s to %s", nodeID, state)
	err := a.cfg.Commands.SetNodeState(ctx, nodeID, state, down)
	if err == nil { // A cluster without ACLs has no audit log that would explain why replicas start to move.
		a.log.InfoContext(ctx, "changed the state of a node", "change", change)
	}
	return a.auth.AuditChange(ctx, err, "%s", change)
}

// checkNodeExists returns an error if the node is not in the cluster. It waits for a barrier before it reports a node
// as missing.
func (a *Cluster) checkNodeExists(ctx context.Context, nodeID string) error {
	if nodeID == "" {
		return reason.Invalid("node_id", "must be set")
	}
	if _, ok := a.meta.View().Node(nodeID); ok {
		return nil
	}
	if err := a.meta.Barrier(ctx); err != nil {
		return err
	}
	if _, ok := a.meta.View().Node(nodeID); ok {
		return nil
	}
	return reason.New(reason.NodeNotFound, "node %q is not a member of the cluster", nodeID).With("node_id", nodeID)
}

// TransferLeader transfers a shard's leadership to the replica on the given node.
func (a *Cluster) TransferLeader(ctx context.Context, number uint32, nodeID string) error {
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return err
	}
	if err := a.checkNodeExists(ctx, nodeID); err != nil {
		return err
	}
	sh, ok := a.meta.View().Shard(number)
	if !ok {
		return reason.New(reason.ShardNotFound, "shard %d does not exist", number)
	}
	replicaID := ""
	for _, r := range sh.Replicas {
		if r.GetNodeId() == nodeID {
			replicaID = r.GetReplicaId()
		}
	}
	if replicaID == "" {
		return reason.New(reason.ReplicaNotReady, "node %q has no replica of shard %d", nodeID, number)
	}
	err := a.router.OnLeader(ctx, routing.Call{Shard: number}, func(ctx context.Context, t routing.Target) error {
		if t.NodeID == nodeID {
			return nil // already the leader
		}
		if err := a.checkCanLead(nodeID, t.NodeID); err != nil {
			return err
		}
		return t.TransferLeadership(ctx, replicaID)
	})
	return a.auth.AuditChange(ctx, err, "transfer the leadership of shard %d to node %s", number, nodeID)
}
