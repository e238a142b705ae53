package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

// PlanGroupUndo returns the offsets that UndoGroup would restore. It changes nothing.
func (a *Groups) PlanGroupUndo(ctx context.Context, r *streamhousev1.PlanGroupUndoRequest) (*streamhousev1.PlanGroupUndoResponse, error) {
	plan, err := a.planUndo(ctx, access.Describe, r.GetGroup(), r.GetChangeId())
	if err != nil {
		return nil, err
	}
	return &streamhousev1.PlanGroupUndoResponse{Plan: a.undoPlanToProto(ctx, plan)}, nil
}

// UndoGroup atomically restores the offsets that a group had before a reset or a deletion. It needs the same
// permissions as a commit of those offsets.
func (a *Groups) UndoGroup(ctx context.Context, r *streamhousev1.UndoGroupRequest) (*streamhousev1.UndoGroupResponse, error) {
	name := r.GetGroup()
	plan, err := a.planUndo(ctx, access.Read, name, r.GetChangeId())
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(a.authorizeUndo(ctx, plan), a.auth.CheckAudit(ctx)); err != nil {
		return nil, err
	}
	if r.GetRevision() != 0 && r.GetRevision() != plan.Revision() {
		return nil, group.ErrStaleUndo
	}
	executed, err := a.broker.Undo(ctx, name, plan)
	if err == nil {
		plan = executed
	}
	previous := make([]group.Offset, len(plan.Moves))
	for i, m := range plan.Moves {
		previous[i] = group.Offset{PartitionID: m.PartitionID, Offset: m.From}
	}
	if err := a.broker.AuditOffsets(ctx, err, name, previous, "undo change %d to the offsets of group %s", plan.ChangeID, name); err != nil {
		return nil, err
	}
	return &streamhousev1.UndoGroupResponse{Plan: a.undoPlanToProto(ctx, plan)}, nil
}

func (a *Groups) planUndo(ctx context.Context, op access.Operation, name string, changeID uint32) (group.UndoPlan, error) {
	if err := a.auth.Authorize(ctx, op, access.Group(name)); err != nil {
		return group.UndoPlan{}, err
	}
	if err := locate.CheckKafkaGroupName(name); err != nil {
		return group.UndoPlan{}, err
	}
	// The current view also names every topic that the plan can refer to.
	if view, _ := a.locator.CurrentView(ctx); view.FeatureLevel() < fsm.FeatureLevelUndelete {
		return group.UndoPlan{}, fsm.LevelTooLow("an undo of offsets", fsm.FeatureLevelUndelete, view.FeatureLevel())
	}
	return a.broker.PlanUndo(ctx, name, changeID)
}

func (a *Groups) authorizeUndo(ctx context.Context, plan group.UndoPlan) error {
	view := a.meta.View()
	for _, m := range plan.Moves {
		p, ok := view.Partition(m.PartitionID)
		if !ok {
			continue
		}
		topic := view.TopicOf(p).Name // a topic in the trash counts too, because its offsets return with it
		err := a.auth.Authorize(ctx, access.Read, access.Topic(topic))
		if err != nil && a.locator.IsHidden(ctx, access.Topic(topic)) { // the request did not name the topic, so the error must not
			return reason.New(reason.PermissionDenied, "the undo changes the offsets of a topic that the caller may not read")
		} else if err != nil {
			return err
		}
	}
	return nil
}

func groupChangeToProto(c group.Change) *streamhousev1.GroupChange {
	action := streamhousev1.GroupAction_value["GROUP_ACTION_"+strings.ToUpper(string(c.Action))]
	return &streamhousev1.GroupChange{Id: c.ID, Action: streamhousev1.GroupAction(action), TimeMs: c.TimeMs, ExpiresMs: c.ExpiresMs}
}

func (a *Groups) undoPlanToProto(ctx context.Context, plan group.UndoPlan) *streamhousev1.GroupUndoPlan {
	out := &streamhousev1.GroupUndoPlan{ChangeId: plan.ChangeID, Members: int32(plan.Members), Revision: plan.Revision()}
	for _, c := range plan.Changes {
		out.Changes = append(out.Changes, groupChangeToProto(c))
	}
	view := a.meta.View()
	for _, m := range plan.Moves {
		if topic, number, ok := view.PartitionName(m.PartitionID); ok && !a.locator.IsHidden(ctx, access.Topic(topic)) {
			out.Partitions = append(out.Partitions, &streamhousev1.GroupUndoPartition{
				Topic: topic, Partition: number, FromOffset: m.From, ToOffset: m.To, SavedOffset: m.Saved,
			})
		}
	}
	slices.SortFunc(out.GetPartitions(), func(x, y *streamhousev1.GroupUndoPartition) int {
		return cmp.Or(cmp.Compare(x.GetTopic(), y.GetTopic()), cmp.Compare(x.GetPartition(), y.GetPartition()))
	})
	return out
}
