package broker

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

// GroupCoordinator returns the node that coordinates a group.
func (b *Broker) GroupCoordinator(ctx context.Context, name string) (nodeID string, err error) {
	if err := b.auth.Authorize(ctx, access.Describe, access.Group(name)); err != nil {
		return "", err
	}
	number, err := b.locator.GroupShard(ctx, name)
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
	number, err := b.locator.GroupShard(ctx, cmd.Group)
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
