package metadata

import (
	"context"
	"math/rand/v2"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// StartMove opens a move and returns its id. A second call for the same partitions is rejected while the move is open.
func (c Commands) StartMove(ctx context.Context, mv fsm.Move) (id uint64, err error) {
	res, err := c.Propose(ctx, fsm.StartMoveCommand(mv, rand.Uint64()))
	return res.GetMove(), err
}

// CancelMove cancels an open move. message says why.
func (c Commands) CancelMove(ctx context.Context, id uint64, message string) error {
	return c.propose(ctx, fsm.CancelMoveCommand(id, message, time.Now().UnixMilli()))
}

// PinPartitions excludes partitions from the balancer's moves, or includes them again.
func (c Commands) PinPartitions(ctx context.Context, ids []uint64, pinned bool) error {
	return c.propose(ctx, &metav1.Command{Command: &metav1.Command_PinPartitions{PinPartitions: &metav1.PinPartitions{PartitionIds: ids, Pinned: pinned}}})
}

// SetShardTarget sets the number of shards. A target of 0 lets the controller add shards as nodes join.
func (c Commands) SetShardTarget(ctx context.Context, target uint32) error {
	return c.setScaling(ctx, &metav1.SetScaling{AutoShards: new(target == 0), ShardTarget: &target})
}

// SetShrinkTo starts to shrink the cluster to one node. An empty nodeID cancels the shrink.
func (c Commands) SetShrinkTo(ctx context.Context, nodeID string) error {
	return c.setScaling(ctx, &metav1.SetScaling{ShrinkTo: &nodeID})
}

// SetBalanceMode sets the mode of the balancer.
func (c Commands) SetBalanceMode(ctx context.Context, mode fsm.BalanceMode) error {
	return c.setScaling(ctx, &metav1.SetScaling{Balance: mode})
}

func (c Commands) setScaling(ctx context.Context, change *metav1.SetScaling) error {
	return c.propose(ctx, &metav1.Command{Command: &metav1.Command_SetScaling{SetScaling: change}})
}
