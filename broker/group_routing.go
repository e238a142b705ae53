package broker

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

// groupShard returns the shard that coordinates a consumer group. A node that has just started may not know the shards
// yet. The node must not guess the shard, or the group could get two coordinators that assign a partition to two
// members.
func (b *Broker) groupShard(ctx context.Context, name string) (uint32, error) {
	view, err := b.viewWithShards(ctx)
	if err != nil {
		return 0, err
	}
	number, ok := view.GroupShard(name)
	if !ok {
		return 0, reason.New(reason.NoLeader, "the cluster has no shards yet")
	}
	return number, nil
}

// viewWithShards returns the current view. If that view has no shards, it first waits for a barrier.
func (b *Broker) viewWithShards(ctx context.Context) (*fsm.View, error) {
	if view := b.meta.View(); view.NumShards() > 0 {
		return view, nil
	}
	if err := b.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	return b.meta.View(), nil
}

// GroupCoordinator returns the node that coordinates a group.
func (b *Broker) GroupCoordinator(ctx context.Context, name string) (nodeID string, err error) {
	if err := b.auth.Authorize(ctx, access.Describe, access.Group(name)); err != nil {
		return "", err
	}
	number, err := b.groupShard(ctx, name)
	if err != nil {
		return "", err
	}
	if leader := b.router.LiveLeader(ctx, number); leader.NodeID != "" {
		return leader.NodeID, nil
	}
	return "", routing.NoLeader(number, nil)
}

// runGroupCommand applies a command on the group's coordinator. All commands are safe to retry: heartbeats and leaves are
// idempotent, and a repeated delete finds no group.
func (b *Broker) runGroupCommand(ctx context.Context, cmd group.Command) (result group.Result, err error) {
	number, err := b.groupShard(ctx, cmd.Group)
	if err != nil {
		return result, err
	}
	call := routing.Call{Shard: number, Locate: routing.GroupShard(cmd.Group), Idempotent: true, AttemptTimeout: appendAttemptTimeout}
	err = b.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
		result, err = t.RunGroup(ctx, cmd)
		if err != nil && t.MaybeWritten && alreadyApplied(cmd, reason.Of(err).Reason) {
			return nil
		}
		return err
	})
	return result, err
}

// alreadyApplied reports whether the rejection of a retry means that an earlier attempt succeeded in removing the group
// or member.
func alreadyApplied(cmd group.Command, why reason.Reason) bool {
	return cmd.Delete != nil && why == reason.GroupNotFound || cmd.Leave != nil && why == reason.UnknownMember
}
