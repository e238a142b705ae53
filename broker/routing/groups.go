package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group"
)

// RunGroup applies a command to a group. The result has only the fields that a member needs.
func (t Target) RunGroup(ctx context.Context, cmd group.Command) (group.Result, error) {
	data, err := cmd.Encode()
	if err != nil {
		return group.Result{}, err
	}
	req := &nodev1.RunGroupRequest{Shard: t.Shard, Command: data}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.RunGroup, (*service).RunGroup)
	return group.Result{Epoch: res.GetMemberEpoch(), Assigned: res.GetAssigned(), Waiting: res.GetWaiting()}, err
}

// RunGroup implements nodev1.NodeServiceServer.
func (s *service) RunGroup(ctx context.Context, req *nodev1.RunGroupRequest) (*nodev1.RunGroupResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	cmd, err := group.DecodeCommand(req.GetCommand())
	if err != nil {
		return nil, err
	}
	result, err := local.GroupCoordinator().RunGroup(ctx, cmd)
	return &nodev1.RunGroupResponse{MemberEpoch: result.Epoch, Assigned: result.Assigned, Waiting: result.Waiting}, err
}

// Groups returns the named groups, or all groups if names is empty.
func (t Target) Groups(ctx context.Context, names []string) ([]group.NamedState, error) {
	req := &nodev1.GetGroupsRequest{Shard: t.Shard, Groups: names}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.GetGroups, (*service).GetGroups)
	if err != nil {
		return nil, err
	}
	groups, err := group.DecodeStates(res.GetGroups())
	if len(groups) == 1 && res.GetLatestChange() != nil {
		groups[0].LatestChange = new(group.ChangeFromProto(res.GetLatestChange()))
	}
	return groups, err
}

// GetGroups implements nodev1.NodeServiceServer.
func (s *service) GetGroups(ctx context.Context, req *nodev1.GetGroupsRequest) (*nodev1.GetGroupsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	groups, err := local.GroupCoordinator().Groups(ctx, distinct(req.GetGroups()))
	if err != nil {
		return nil, err
	}
	data, err := group.EncodeStates(groups)
	res := &nodev1.GetGroupsResponse{Groups: data}
	if len(groups) == 1 && groups[0].LatestChange != nil {
		res.LatestChange = groups[0].LatestChange.Proto()
	}
	return res, err
}

// MirroredGroups returns the groups that the patterns of a mirror select.
func (t Target) MirroredGroups(ctx context.Context, patterns []string) ([]group.Mirrored, error) {
	req := &nodev1.GetMirroredGroupsRequest{Shard: t.Shard, Patterns: patterns}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.GetMirroredGroups, (*service).GetMirroredGroups)
	groups := make([]group.Mirrored, len(res.GetGroups()))
	for i, g := range res.GetGroups() {
		groups[i] = group.Mirrored{Name: g.GetName(), Copy: group.CopyFromProto(g.GetCopy()), InUse: g.GetInUse(), Waiting: g.GetWaiting()}
	}
	return groups, err
}

// GetMirroredGroups implements nodev1.NodeServiceServer.
func (s *service) GetMirroredGroups(ctx context.Context, req *nodev1.GetMirroredGroupsRequest) (*nodev1.GetMirroredGroupsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	filter, err := fsm.NewNameFilter("patterns", req.GetPatterns())
	if err != nil {
		return nil, err
	}
	groups, err := local.GroupCoordinator().MirroredGroups(ctx, filter)
	res := &nodev1.GetMirroredGroupsResponse{}
	for _, g := range groups {
		res.Groups = append(res.Groups, &nodev1.MirroredGroup{Name: g.Name, Copy: g.Proto(), InUse: g.InUse, Waiting: g.Waiting})
	}
	return res, err
}
