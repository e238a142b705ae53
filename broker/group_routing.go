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
	return b.locator.Coordinator(ctx, name)
}

// RunGroupCommand applies a command on the group's coordinator. All commands are safe to retry: heartbeats and leaves
// are idempotent, and a repeated delete finds no group. It checks no permissions.
func (b *Broker) RunGroupCommand(ctx context.Context, cmd group.Command) (result group.Result, err error) {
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

// ShardGroups queries a shard's leader for the named consumer groups, or for all of them if no name is given.
// It checks no permissions.
func (b *Broker) ShardGroups(ctx context.Context, number uint32, names ...string) (groups []group.NamedState, coordinator string, err error) {
	call := routing.Call{Shard: number, Idempotent: true, Read: true, AttemptTimeout: appendAttemptTimeout}
	if len(names) == 1 {
		call.Locate = routing.GroupShard(names[0])
	}
	err = b.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
		coordinator = t.NodeID
		groups, err = t.Groups(ctx, names)
		return err
	})
	for i := range groups {
		b.addClassicMembers(&groups[i])
	}
	return groups, coordinator, err
}

// addClassicMembers converts the members of a classic group and adds them to g.Members, so that callers can treat both
// protocols alike.
func (b *Broker) addClassicMembers(g *group.NamedState) {
	if g.Classic == nil || len(g.Members) > 0 {
		return
	}
	view := b.meta.View()
	g.Epoch = g.Classic.Generation
	for i := range g.Classic.Members {
		m := &g.Classic.Members[i]
		out := group.Member{Epoch: g.Epoch, Assigned: group.ClassicPartitions(view, m.Assigned()), Spec: group.Spec{
			MemberID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, ClientHost: m.ClientHost, Topics: g.Classic.Topics(m),
			SessionTimeoutMs: m.SessionTimeoutMs, RebalanceTimeoutMs: m.RebalanceTimeoutMs, Protocols: m.Protocols,
		}}
		g.Members = append(g.Members, out)
	}
}
