package admin

import (
	"context"
	"fmt"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// DrainNode starts moving a node's replicas and leaderships to other nodes.
func (a *Cluster) DrainNode(ctx context.Context, r *streamhousev1.DrainNodeRequest) (*streamhousev1.DrainNodeResponse, error) {
	return &streamhousev1.DrainNodeResponse{}, a.evacuate(ctx, r.GetNodeId(), fsm.NodeDraining)
}

// DecommissionNode drains a node, and removes it from the cluster once it is empty.
func (a *Cluster) DecommissionNode(ctx context.Context, r *streamhousev1.DecommissionNodeRequest) (*streamhousev1.DecommissionNodeResponse, error) {
	return &streamhousev1.DecommissionNodeResponse{}, a.evacuate(ctx, r.GetNodeId(), fsm.NodeDecommissioning)
}

// evacuate puts a node into a state in which it loses its replicas. It fails if the other nodes cannot hold them.
func (a *Cluster) evacuate(ctx context.Context, nodeID string, state fsm.NodeState) error {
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
		hint := ""
		if state == fsm.NodeDraining {
			hint = "; to move only its leaders, use streamhouse cluster cordon " + nodeID
		}
		e := reason.New(reason.CannotPlaceReplicas, "cannot move the replicas of node %s to other nodes: %s%s", nodeID, err, hint).With("node_id", nodeID)
		e.Cause = err
		return e
	}
	return a.setNodeState(ctx, nodeID, state)
}

// UndrainNode lets a drained node hold replicas again.
func (a *Cluster) UndrainNode(ctx context.Context, r *streamhousev1.UndrainNodeRequest) (*streamhousev1.UndrainNodeResponse, error) {
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return nil, err
	}
	if err := a.checkNodeExists(ctx, r.GetNodeId()); err != nil {
		return nil, err
	}
	return &streamhousev1.UndrainNodeResponse{}, a.setNodeState(ctx, r.GetNodeId(), fsm.NodeActive)
}

func (a *Cluster) setNodeState(ctx context.Context, nodeID string, state fsm.NodeState) error {
	var down []string
	for _, n := range a.meta.View().Nodes() {
		if !a.locator.Alive(n.ID) {
			down = append(down, n.ID)
		}
	}
	change := fmt.Sprintf("set node %s to %s", nodeID, state)
	return a.changeNode(ctx, change, fsm.NewCommand(&metav1.SetNodeState{NodeId: nodeID, State: state, DownNodes: down}))
}

// changeNode proposes a command, and logs the change that it makes.
func (a *Cluster) changeNode(ctx context.Context, change string, cmd *metav1.Command) error {
	if err := a.meta.View().Guard(cmd, precondition.All(ctx)); err != nil {
		return err
	}
	_, err := a.cfg.Commands.Propose(ctx, cmd)
	if err == nil { // A cluster without ACLs has no audit log that would explain why replicas or leaders start to move.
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
func (a *Cluster) TransferLeader(ctx context.Context, r *streamhousev1.TransferLeaderRequest) (*streamhousev1.TransferLeaderResponse, error) {
	number, nodeID := r.GetShard(), r.GetNodeId()
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return nil, err
	}
	if err := a.checkNodeExists(ctx, nodeID); err != nil {
		return nil, err
	}
	sh, ok := a.meta.View().Shard(number)
	if !ok {
		return nil, reason.New(reason.ShardNotFound, "shard %d does not exist", number)
	}
	replicaID := ""
	for _, assigned := range sh.Replicas {
		if assigned.GetNodeId() == nodeID {
			replicaID = assigned.GetReplicaId()
		}
	}
	if replicaID == "" {
		return nil, reason.New(reason.ReplicaNotReady, "node %q has no replica of shard %d", nodeID, number)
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
	return &streamhousev1.TransferLeaderResponse{}, a.auth.AuditChange(ctx, err, "transfer the leadership of shard %d to node %s", number, nodeID)
}
