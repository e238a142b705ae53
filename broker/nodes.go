package broker

import (
	"context"
	"fmt"
	"strings"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// EvacuateNode starts moving a node's replicas and leaderships to other nodes, and fails if the other nodes cannot take
// the replicas. state is either fsm.NodeDraining or fsm.NodeDecommissioning. The latter also removes the node from the
// cluster once the node is empty.
func (b *Broker) EvacuateNode(ctx context.Context, nodeID string, state fsm.NodeState) error {
	if err := b.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return err
	}
	if err := b.meta.Barrier(ctx); err != nil {
		return err
	}
	if err := b.checkNodeExists(ctx, nodeID); err != nil {
		return err
	}
	if err := b.meta.View().CheckTransition(nodeID, state); err != nil {
		return err
	}
	if err := b.cfg.CanLeave(nodeID); err != nil {
		e := reason.New(reason.CannotPlaceReplicas, "cannot move the replicas of node %s to other nodes: %s", nodeID, err).With("node_id", nodeID)
		e.Cause = err
		return e
	}
	return b.setNodeState(ctx, nodeID, state)
}

// UndrainNode lets a drained node hold replicas again.
func (b *Broker) UndrainNode(ctx context.Context, nodeID string) error {
	if err := b.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return err
	}
	if err := b.checkNodeExists(ctx, nodeID); err != nil {
		return err
	}
	return b.setNodeState(ctx, nodeID, fsm.NodeActive)
}

func (b *Broker) setNodeState(ctx context.Context, nodeID string, state fsm.NodeState) error {
	var down []string
	for _, n := range b.meta.View().Nodes() {
		if !b.cfg.Alive(n.ID) {
			down = append(down, n.ID)
		}
	}
	change := fmt.Sprintf("set node %s to %s", nodeID, state)
	err := b.cfg.Commands.SetNodeState(ctx, nodeID, state, down)
	if err == nil { // A cluster without ACLs has no audit log that would explain why replicas start to move.
		b.log.InfoContext(ctx, "changed the state of a node", "change", change)
	}
	return b.auth.AuditChange(ctx, err, "%s", change)
}

// checkNodeExists returns an error if the node is not in the cluster. It waits for a barrier before it reports a node
// as missing.
func (b *Broker) checkNodeExists(ctx context.Context, nodeID string) error {
	if nodeID == "" {
		return reason.Invalid("node_id", "must be set")
	}
	if _, ok := b.meta.View().Node(nodeID); ok {
		return nil
	}
	if err := b.meta.Barrier(ctx); err != nil {
		return err
	}
	if _, ok := b.meta.View().Node(nodeID); ok {
		return nil
	}
	return reason.New(reason.NodeNotFound, "node %q is not a member of the cluster", nodeID).With("node_id", nodeID)
}

// TransferLeader transfers a shard's leadership to the replica on the given node.
func (b *Broker) TransferLeader(ctx context.Context, number uint32, nodeID string) error {
	if err := b.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return err
	}
	if err := b.checkNodeExists(ctx, nodeID); err != nil {
		return err
	}
	sh, ok := b.meta.View().Shard(number)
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
	err := b.router.OnLeader(ctx, routing.Call{Shard: number}, func(ctx context.Context, t routing.Target) error {
		if t.NodeID == nodeID {
			return nil // already the leader
		}
		if err := b.checkCanLead(nodeID, t.NodeID); err != nil {
			return err
		}
		return t.TransferLeadership(ctx, replicaID)
	})
	return b.auth.AuditChange(ctx, err, "transfer the leadership of shard %d to node %s", number, nodeID)
}

// checkCanLead returns an error if a node would serve fewer clients as a shard's leader than another node.
func (b *Broker) checkCanLead(nodeID, otherID string) error {
	view := b.meta.View()
	rejects, otherRejects := b.cfg.RejectsWrites(nodeID), b.cfg.RejectsWrites(otherID)
	if view.LeaderHandicap(nodeID, rejects) <= view.LeaderHandicap(otherID, otherRejects) {
		return nil
	}
	cause := "it rejects writes, because its disk or its log is full"
	if rejects == otherRejects {
		cause = "it lacks the listener " + strings.Join(view.MissingListeners(nodeID), " and ") + "; set --kafka-addr as on the other nodes"
	}
	return reason.New(reason.WrongNodeState, "node %s cannot lead a shard: %s", nodeID, cause).With("node_id", nodeID)
}
