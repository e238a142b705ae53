package routing

import (
	"context"
	"slices"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/shard/group"
)

// CommitOffsets atomically stores a group's offsets. It omits the fields that only Kafka clients set, because they commit
// directly at the coordinator.
func (t Target) CommitOffsets(ctx context.Context, group string, committer group.Committer, offsets []group.Offset) error {
	req := &nodev1.CommitOffsetsRequest{
		Shard: t.Shard, Group: group, Offsets: offsetsToProto(offsets), MemberId: committer.MemberID, MemberEpoch: committer.Epoch, CommitSequence: committer.Sequence,
	}
	_, err := send(ctx, t, req, nodev1.NodeServiceClient.CommitOffsets, (*service).CommitOffsets)
	return err
}

// CommitExternal is like CommitOffsets for a client that is not a member; see group.Coordinator.CommitExternal.
func (t Target) CommitExternal(ctx context.Context, name string, c group.ExternalCommit) (previous []group.Offset, err error) {
	req := &nodev1.CommitOffsetsRequest{
		Shard: t.Shard, Group: name, Offsets: offsetsToProto(c.Offsets), IsReset: c.Reset, Revision: c.Revision,
	}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.CommitOffsets, (*service).CommitOffsets)
	return offsetsFromProto(res.GetPrevious()), err
}

// CommitOffsets implements nodev1.NodeServiceServer.
func (s *service) CommitOffsets(ctx context.Context, req *nodev1.CommitOffsetsRequest) (*nodev1.CommitOffsetsResponse, error) {
	if err := checkLength("offsets", len(req.GetOffsets()), maxListElements); err != nil {
		return nil, err
	}
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	committer := group.Committer{MemberID: req.GetMemberId(), Epoch: req.GetMemberEpoch(), Sequence: req.GetCommitSequence()}
	if committer.IsExternal() {
		commit := group.ExternalCommit{Offsets: offsetsFromProto(req.GetOffsets()), Reset: req.GetIsReset(), Revision: req.GetRevision()}
		previous, err := local.GroupCoordinator().CommitExternal(ctx, req.GetGroup(), commit)
		return &nodev1.CommitOffsetsResponse{Previous: offsetsToProto(previous)}, err
	}
	return &nodev1.CommitOffsetsResponse{}, local.GroupCoordinator().CommitOffsets(ctx, req.GetGroup(), committer, offsetsFromProto(req.GetOffsets()))
}

// Offsets returns a group's offsets for the given partitions, or for all partitions if ids is empty. It omits the
// fields that only Kafka clients set. resume means that a consumer may start from the offsets.
func (t Target) Offsets(ctx context.Context, group string, ids []uint64, resume bool) ([]group.Offset, error) {
	req := &nodev1.FetchOffsetsRequest{Shard: t.Shard, Group: group, PartitionIds: ids, Resume: resume}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.FetchOffsets, (*service).FetchOffsets)
	return offsetsFromProto(res.GetOffsets()), err
}

// FetchOffsets implements nodev1.NodeServiceServer.
func (s *service) FetchOffsets(ctx context.Context, req *nodev1.FetchOffsetsRequest) (*nodev1.FetchOffsetsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	if req.GetResume() {
		if offsets, mirrored, err := local.GroupCoordinator().ResumeMirrored(ctx, req.GetGroup(), false); mirrored || err != nil {
			ids := req.GetPartitionIds()
			offsets = slices.DeleteFunc(offsets, func(o group.Offset) bool { return len(ids) > 0 && !slices.Contains(ids, o.PartitionID) })
			return &nodev1.FetchOffsetsResponse{Offsets: offsetsToProto(offsets)}, err
		}
	}
	offsets, err := local.GroupCoordinator().Offsets(ctx, req.GetGroup(), distinct(req.GetPartitionIds()))
	return &nodev1.FetchOffsetsResponse{Offsets: offsetsToProto(offsets)}, err
}

func offsetsToProto(offsets []group.Offset) []*nodev1.GroupOffset {
	out := make([]*nodev1.GroupOffset, len(offsets))
	for i, o := range offsets {
		out[i] = &nodev1.GroupOffset{PartitionId: o.PartitionID, Offset: o.Offset, Metadata: o.Metadata}
	}
	return out
}

func offsetsFromProto(offsets []*nodev1.GroupOffset) []group.Offset {
	out := make([]group.Offset, len(offsets))
	for i, o := range offsets {
		out[i] = group.Offset{PartitionID: o.GetPartitionId(), Offset: o.GetOffset(), Metadata: o.GetMetadata()}
	}
	return out
}
