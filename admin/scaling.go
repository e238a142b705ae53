package admin

import (
	"context"
	"errors"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/cluster/balancer"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Scaling moves partitions, and controls the number of shards and the balancer.
type Scaling struct{ *core }

var balanceModes = map[string]fsm.BalanceMode{"on": fsm.BalanceOn, "plan": fsm.BalancePlan, "off": fsm.BalanceOff}

// viewForScaling authorizes a change to the cluster, and returns the latest metadata. It fails while the cluster has
// older nodes, which would exit if they had to apply one of the commands.
func (a *Scaling) viewForScaling(ctx context.Context) (*fsm.View, error) {
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return nil, err
	}
	if err := a.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	view := a.meta.View()
	return view, view.CheckMoves()
}

// PinPartitions excludes partitions from the balancer's moves, or includes them again. If partitions is empty, it
// applies to all current partitions of the topic.
func (a *Scaling) PinPartitions(ctx context.Context, r *streamhousev1.PinPartitionsRequest) (*streamhousev1.PinPartitionsResponse, error) {
	view, err := a.viewForScaling(ctx)
	if err != nil {
		return nil, err
	}
	ids, err := selectPartitions(ctx, view, r.GetTopic(), r.GetPartitions())
	if err != nil {
		return nil, err
	}
	_, err = a.cfg.Commands.Propose(ctx, fsm.NewCommand(&metav1.PinPartitions{PartitionIds: ids, Pinned: r.GetPinned()}))
	action := "unpin"
	if r.GetPinned() {
		action = "pin"
	}
	return &streamhousev1.PinPartitionsResponse{}, a.auth.AuditChange(ctx, err, "%s the partitions %s", action, describePartitions(view, ids))
}

// SetShardCount sets the number of shards, or lets the cluster add shards as nodes join if auto is set. The controller
// then adds or drains shards.
func (a *Scaling) SetShardCount(ctx context.Context, r *streamhousev1.SetShardCountRequest) (*streamhousev1.SetShardCountResponse, error) {
	shards := r.GetShards()
	view, err := a.viewForScaling(ctx)
	switch {
	case err != nil:
		return nil, err
	case r.GetAuto() && shards != 0:
		return nil, reason.Invalid("shards", "got %d; must be 0 if auto is set", shards)
	case r.GetAuto():
		_, err = a.cfg.Commands.Propose(ctx, fsm.NewCommand(&metav1.SetScaling{AutoShards: new(true), ShardTarget: new(uint32(0))}))
		return &streamhousev1.SetShardCountResponse{}, a.auth.AuditChange(ctx, err, "add shards as nodes join")
	}
	if err := view.CheckShardCount(shards); err != nil {
		return nil, err
	}
	if err := a.checkDrainFits(ctx, view, int(shards)); err != nil {
		return nil, err
	}
	_, err = a.cfg.Commands.Propose(ctx, fsm.NewCommand(&metav1.SetScaling{AutoShards: new(false), ShardTarget: &shards}))
	return &streamhousev1.SetShardCountResponse{}, a.auth.AuditChange(ctx, err, "set the number of shards to %d", shards)
}

// ShrinkCluster starts to reduce the cluster to one node. An empty node id cancels the shrink.
func (a *Scaling) ShrinkCluster(ctx context.Context, r *streamhousev1.ShrinkClusterRequest) (*streamhousev1.ShrinkClusterResponse, error) {
	nodeID := r.GetNodeId()
	view, err := a.viewForScaling(ctx)
	if err != nil {
		return nil, err
	}
	if nodeID == "" {
		_, err = a.cfg.Commands.Propose(ctx, fsm.NewCommand(&metav1.SetScaling{ShrinkTo: new("")}))
		return &streamhousev1.ShrinkClusterResponse{}, a.auth.AuditChange(ctx, err, "cancel the shrink of the cluster")
	}
	if err := view.CheckShrink(nodeID); err != nil {
		return nil, err
	}
	if !a.locator.Alive(nodeID) {
		return nil, reason.New(reason.WrongNodeState, "cannot shrink to node %s: the node is down", nodeID).With("node_id", nodeID)
	}
	for _, other := range view.Nodes() {
		if err := a.checkCanLead(nodeID, other.ID); err != nil {
			return nil, err
		}
	}
	_, err = a.cfg.Commands.Propose(ctx, fsm.NewCommand(&metav1.SetScaling{ShrinkTo: &nodeID}))
	return &streamhousev1.ShrinkClusterResponse{}, a.auth.AuditChange(ctx, err, "shrink the cluster to node %s", nodeID)
}

// SetBalanceMode sets the mode of the balancer, which is "on", "plan" or "off".
func (a *Scaling) SetBalanceMode(ctx context.Context, r *streamhousev1.SetBalanceModeRequest) (*streamhousev1.SetBalanceModeResponse, error) {
	if _, err := a.viewForScaling(ctx); err != nil {
		return nil, err
	}
	mode, ok := balanceModes[r.GetMode()]
	if !ok {
		return nil, reason.Invalid("mode", "got %.32q; must be on, plan or off", r.GetMode())
	}
	_, err := a.cfg.Commands.Propose(ctx, fsm.NewCommand(&metav1.SetScaling{Balance: mode}))
	return &streamhousev1.SetBalanceModeResponse{}, a.auth.AuditChange(ctx, err, "set the mode of the balancer to %s", r.GetMode())
}

// GetBalance returns the load of the cluster and the balancer's plan. The figures include all topics, but the report
// names only those that the caller may describe.
func (a *Scaling) GetBalance(ctx context.Context, _ *streamhousev1.GetBalanceRequest) (*streamhousev1.GetBalanceResponse, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	if a.cfg.Balance == nil {
		return nil, errors.New("this node has no balancer")
	}
	r, err := a.cfg.Balance(ctx)
	if err != nil {
		return nil, err
	}
	for i := range r.Shards {
		s := &r.Shards[i]
		s.Busiest = slices.DeleteFunc(s.Busiest, func(p balancer.PartitionLoad) bool { return a.locator.IsHidden(ctx, access.Topic(p.Topic)) })
	}
	for i := range r.Plan {
		s := &r.Plan[i]
		s.Partitions = slices.DeleteFunc(s.Partitions, func(p balancer.PartitionSet) bool { return a.locator.IsHidden(ctx, access.Topic(p.Topic)) })
	}
	return r.Proto(), nil
}
