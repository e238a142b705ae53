package admin

import (
	"context"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/group"
)

// GroupRevision returns the group.Revision of a group, which need not exist. Call it before you plan a change, so that
// the revision is never newer than the plan.
func (a *Groups) GroupRevision(ctx context.Context, name string) (string, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Group(name)); err != nil {
		return "", err
	}
	if err := locate.CheckKafkaGroupName(name); err != nil {
		return "", err
	}
	offsets, err := a.broker.FetchCommitted(ctx, name, nil)
	return group.Revision(offsets), err
}

// PreviewUndo is like PlanGroupUndo, and also reports whether the caller has the permissions to execute the plan. The
// plan itself cannot show that, because it omits the topics that the caller may not describe.
func (a *Groups) PreviewUndo(ctx context.Context, name string, changeID uint32) (_ *streamhousev1.GroupUndoPlan, allowed bool, _ error) {
	plan, err := a.planUndo(ctx, access.Describe, name, changeID)
	if err != nil {
		return nil, false, err
	}
	view := a.meta.View()
	denied := func(m group.UndoMove) bool {
		p, ok := view.Partition(m.PartitionID)
		return ok && !a.auth.Allows(ctx, access.Read, access.Topic(view.TopicOf(p).Name))
	}
	return a.undoPlanToProto(ctx, plan), a.auth.Allows(ctx, access.Read, access.Group(name)) && !slices.ContainsFunc(plan.Moves, denied), nil
}
