package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/shard/group"
)

// UndoGroup executes the undo with the given revision, or only plans an undo if revision is 0. groupRevision is
// group.Command.Revision.
func (t Target) UndoGroup(ctx context.Context, name string, changeID uint32, revision int64, groupRevision string) (group.UndoPlan, error) {
	req := &nodev1.UndoGroupRequest{Shard: t.Shard, Group: name, ChangeId: changeID, Revision: revision, GroupRevision: groupRevision}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.UndoGroup, (*service).UndoGroup)
	return group.UndoPlanFromProto(res.GetPlan()), err
}

// UndoGroup implements nodev1.NodeServiceServer.
func (s *service) UndoGroup(ctx context.Context, req *nodev1.UndoGroupRequest) (*nodev1.UndoGroupResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	var plan group.UndoPlan
	if req.GetRevision() == 0 {
		plan, err = local.GroupCoordinator().PlanUndo(req.GetGroup(), req.GetChangeId())
	} else {
		plan, err = local.GroupCoordinator().Undo(ctx, req.GetGroup(), req.GetChangeId(), req.GetRevision(), req.GetGroupRevision())
	}
	return &nodev1.UndoGroupResponse{Plan: plan.Proto()}, err
}
