package broker

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/shard/group"
)

// PlanUndo queries a group's coordinator for the undo of a change, or of the latest change if changeID is 0. It checks
// neither permissions nor the feature level.
func (b *Broker) PlanUndo(ctx context.Context, name string, changeID uint32) (group.UndoPlan, error) {
	return b.sendUndo(ctx, routing.Call{Idempotent: true, Read: true, AttemptTimeout: appendAttemptTimeout}, name, changeID, 0)
}

// Undo executes a result of PlanUndo, and returns the plan with the offsets that it replaced. It checks no permissions.
func (b *Broker) Undo(ctx context.Context, name string, plan group.UndoPlan) (group.UndoPlan, error) {
	// A retry after an unknown outcome would be rejected as stale, which would hide that the undo has succeeded.
	return b.sendUndo(ctx, routing.Call{}, name, plan.ChangeID, plan.Revision())
}

func (b *Broker) sendUndo(ctx context.Context, call routing.Call, name string, id uint32, revision int64) (plan group.UndoPlan, err error) {
	if call.Shard, err = b.locator.GroupShard(ctx, name); err != nil {
		return plan, err
	}
	groupRevision, err := b.GuardGroup(ctx, name)
	if err != nil {
		return plan, err
	}
	call.Locate = routing.GroupShard(name)
	err = b.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
		plan, err = t.UndoGroup(ctx, name, id, revision, groupRevision)
		return err
	})
	return plan, err
}
