package balancer

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

const (
	transferTimeout = 10 * time.Second
	// moveTimeout is longer than the time after which the controller cancels a move.
	moveTimeout = 2 * time.Minute
)

// executeAll executes the actions in order, and returns false if one failed. It stops at the first failure, because the
// later actions assume that the earlier ones took effect.
func (b *Balancer) executeAll(ctx context.Context, actions []action) bool {
	for len(actions) > 0 {
		if !b.cfg.Metadata.IsLeader() || !mayContinue(b.cfg.Metadata.View()) {
			break
		}
		// The two halves of a swap run together, so that the controller is unlikely to see uneven leader counts. If it
		// does, it evens them out, and the next check starts from there.
		n := 1
		if actions[0].swap {
			n = 2
		}
		var eg errgroup.Group
		for _, a := range actions[:n] {
			eg.Go(func() error { return b.execute(ctx, a) })
		}
		if eg.Wait() != nil {
			return false
		}
		actions = actions[n:]
	}
	return true
}

// mayContinue reports whether the rest of a plan may still be executed.
func mayContinue(view *fsm.View) bool {
	return view.Scaling().Balance == fsm.BalanceOn && view.Scaling().ShrinkTo == "" && len(view.OpenMoves()) == 0
}

// execute executes, counts and logs one action.
func (b *Balancer) execute(ctx context.Context, a action) error {
	log := b.log.With("kind", a.Kind, "from_shard", a.FromShard, "to_shard", a.ToShard, "from_node", a.FromNode, "to_node", a.ToNode,
		"partitions", len(a.partitionIDs), "bytes_per_second", int64(a.Traffic.Total()), "reason", a.reason)
	b.metrics.steps.WithLabelValues(string(a.Kind)).Inc()
	run := b.move
	if a.Kind == StepLeader {
		run = b.transfer
	}
	err := run(ctx, a)
	switch {
	case err == nil:
		log.Info("executed balancer step")
	case ctx.Err() == nil:
		b.metrics.failures.WithLabelValues(string(a.Kind)).Inc()
		log.Warn("failed to execute balancer step; planning again later", "error", err)
	}
	return err
}

func (b *Balancer) transfer(ctx context.Context, a action) error {
	client, err := b.cfg.Peers.Client(a.FromNode)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	_, err = client.TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{Group: &nodev1.Group{Shard: a.FromShard}, ReplicaId: a.toReplica})
	return err
}

// move opens a move and waits until the source shard has closed it.
func (b *Balancer) move(ctx context.Context, a action) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	for _, id := range a.partitionIDs {
		if p, ok := b.cfg.Metadata.View().Partition(id); ok && p.Pinned {
			return fmt.Errorf("partition id %d was pinned after the plan was made", id)
		}
	}
	res, err := b.cfg.Metadata.Propose(ctx, fsm.StartMoveCommand(fsm.Move{
		From: a.FromShard, To: a.ToShard, Partitions: a.partitionIDs, Cause: fsm.MoveByBalancer, StartedMs: time.Now().UnixMilli(),
	}, rand.Uint64()))
	if err != nil {
		return fmt.Errorf("start move: %w", err)
	}
	for {
		changed := b.cfg.Metadata.Watch()
		if view := b.cfg.Metadata.View(); view.MoveClosed(res.GetMove()) {
			if mv, ok := view.Move(res.GetMove()); ok && mv.State == fsm.MoveCanceled {
				return fmt.Errorf("move %d was canceled: %s", mv.ID, mv.Message)
			}
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for move %d: %w", res.GetMove(), ctx.Err())
		case <-changed:
		}
	}
}
