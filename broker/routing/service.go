package routing

import (
	"context"
	"errors"
	"strconv"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/record"
)

// service implements NodeService. It uses only this node's replicas and never forwards a request. Handlers may return a
// response together with an error, because gRPC then discards the response.
type service struct {
	nodev1.UnimplementedNodeServiceServer

	cfg   ServerConfig
	polls *Polls
}

var _ nodev1.NodeServiceServer = (*service)(nil)

func (s *service) local(number uint32) (local, error) {
	replica, ok := s.cfg.Replicas.Local(number)
	if !ok {
		name := strconv.FormatUint(uint64(number), 10)
		return local{}, reason.New(reason.ShardNotFound, "this node has no replica of shard %s", name).With("shard", name)
	}
	return local{replica}, nil
}

// Join implements nodev1.NodeServiceServer.
func (s *service) Join(ctx context.Context, req *nodev1.JoinRequest) (*nodev1.JoinResponse, error) {
	return s.cfg.Joiner.Join(ctx, req)
}

// ProposeMetadata implements nodev1.NodeServiceServer.
func (s *service) ProposeMetadata(ctx context.Context, req *nodev1.ProposeMetadataRequest) (*nodev1.ProposeMetadataResponse, error) {
	index, result, err := s.cfg.Metadata.ProposeLocal(ctx, req.GetCommand())
	return &nodev1.ProposeMetadataResponse{Index: index, Result: result}, err
}

// ReadMetadataIndex implements nodev1.NodeServiceServer.
func (s *service) ReadMetadataIndex(ctx context.Context, _ *nodev1.ReadMetadataIndexRequest) (*nodev1.ReadMetadataIndexResponse, error) {
	index, err := s.cfg.Metadata.ReadIndexLocal(ctx)
	return &nodev1.ReadMetadataIndexResponse{Index: index}, err
}

// Append implements nodev1.NodeServiceServer.
func (s *service) Append(ctx context.Context, req *nodev1.AppendRequest) (*nodev1.AppendResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	batches, err := batchesFromProto(req.GetBatches())
	if err != nil {
		return nil, err
	}
	results, err := local.Append(ctx, batches, req.GetDurable())
	if err != nil {
		return nil, err
	}
	res := &nodev1.AppendResponse{Results: make([]*nodev1.AppendResult, len(results))}
	for i, r := range results {
		res.Results[i] = &nodev1.AppendResult{
			Reason: int32(r.Reason), BaseOffset: r.BaseOffset, Duplicate: r.Duplicate, ExpectedSequence: r.ExpectedSequence,
		}
	}
	return res, nil
}

// GetHighWatermark implements nodev1.NodeServiceServer.
func (s *service) GetHighWatermark(_ context.Context, req *nodev1.GetHighWatermarkRequest) (*nodev1.GetHighWatermarkResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	ends, err := local.LeaderBounds(req.GetPartitionId())
	return &nodev1.GetHighWatermarkResponse{HighWatermark: ends.HighWatermark, Ends: endsToProto(ends)}, err
}

// Fetch implements nodev1.NodeServiceServer. Only the leader waits for records or confirms that there are none. A
// follower that does not have the offset fails with NOT_LEADER.
func (s *service) Fetch(ctx context.Context, req *nodev1.FetchRequest) (*nodev1.FetchResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	id, offset, isolation := req.GetPartitionId(), req.GetOffset(), ReadUncommitted
	if req.GetCommitted() {
		isolation = ReadCommitted
	}
	if offset >= isolation.End(local.Bounds(id)) {
		if err := s.awaitRecord(ctx, local, req, isolation); err != nil {
			return nil, err
		}
	}
	ends := local.Bounds(id)
	res := &nodev1.FetchResponse{HighWatermark: ends.HighWatermark, Ends: endsToProto(ends)}
	if offset >= isolation.End(ends) {
		return res, nil
	}
	res.RecordBatches, err = local.Read(ctx, id, offset, int(req.GetMaxBytes()))
	if res.BelowLocal = errors.Is(err, shard.ErrBelowLocalLogStart); err != nil && !res.GetBelowLocal() {
		return nil, err
	}
	if res.GetBelowLocal() && !local.Holds(id) { // the records may be in the log of another shard
		return nil, shard.ErrMoved
	}
	if req.GetCommitted() {
		to := ends.LastStable
		if !res.GetBelowLocal() {
			batches := record.Share(res.GetRecordBatches()).Before(ends.VisibleEnd())
			res.RecordBatches, to = res.GetRecordBatches()[:batches.Bytes], batches.End
		}
		aborted := local.Aborted(id, offset, to)
		if aborted.LastStable < ends.LastStable { // the partition has started to return, which discards the ranges
			return nil, shard.ErrMoved
		}
		res.Aborted, res.AbortedCompleteFrom = rangesToProto(aborted.Ranges), aborted.CompleteFrom
	}
	return res, nil
}

// awaitRecord waits at the end of a partition for as long as a fetch allows. It fails unless the replica is the leader.
func (s *service) awaitRecord(ctx context.Context, local local, req *nodev1.FetchRequest, isolation Isolation) error {
	id, offset := req.GetPartitionId(), req.GetOffset()
	highWatermark, err := local.LeaderHighWatermark(id)
	if err != nil || offset > highWatermark {
		return err
	}
	reached, err := s.polls.Await(ctx, local.Replica, id, isolation, offset, time.Duration(req.GetMaxWaitMs())*time.Millisecond)
	if err == nil && !reached {
		_, err = local.LeaderHighWatermark(id) // a new leader may have accepted records during the wait
	}
	return err
}

// FindOffset implements nodev1.NodeServiceServer.
func (s *service) FindOffset(ctx context.Context, req *nodev1.FindOffsetRequest) (*nodev1.FindOffsetResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	found, err := local.FindTime(ctx, req.GetPartitionId(), req.GetTimestampMs())
	return &nodev1.FindOffsetResponse{
		Offset: found.Offset, TimestampMs: found.TimestampMs, HighWatermark: found.HighWatermark, Ends: endsToProto(found.Bounds), Transactional: found.Transactional,
	}, err
}

// CommitOffsets implements nodev1.NodeServiceServer.
func (s *service) CommitOffsets(ctx context.Context, req *nodev1.CommitOffsetsRequest) (*nodev1.CommitOffsetsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	committer := group.Committer{MemberID: req.GetMemberId(), Epoch: req.GetMemberEpoch(), Sequence: req.GetCommitSequence()}
	return &nodev1.CommitOffsetsResponse{}, local.CommitOffsets(ctx, req.GetGroup(), committer, offsetsFromProto(req.GetOffsets()))
}

// FetchOffsets implements nodev1.NodeServiceServer.
func (s *service) FetchOffsets(ctx context.Context, req *nodev1.FetchOffsetsRequest) (*nodev1.FetchOffsetsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	offsets, err := local.Offsets(ctx, req.GetGroup(), req.GetPartitionIds())
	return &nodev1.FetchOffsetsResponse{Offsets: offsetsToProto(offsets)}, err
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
	result, err := local.RunGroup(ctx, cmd)
	return &nodev1.RunGroupResponse{MemberEpoch: result.Epoch, Assigned: result.Assigned, Waiting: result.Waiting}, err
}

// GetGroups implements nodev1.NodeServiceServer.
func (s *service) GetGroups(ctx context.Context, req *nodev1.GetGroupsRequest) (*nodev1.GetGroupsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	groups, err := local.Groups(ctx, req.GetGroups())
	if err != nil {
		return nil, err
	}
	data, err := group.EncodeStates(groups)
	return &nodev1.GetGroupsResponse{Groups: data}, err
}

// GetNodeReport implements nodev1.NodeServiceServer.
func (s *service) GetNodeReport(ctx context.Context, _ *nodev1.GetNodeReportRequest) (*nodev1.GetNodeReportResponse, error) {
	return &nodev1.GetNodeReportResponse{Report: s.cfg.Report(ctx).Proto()}, nil
}

// GetReplica implements nodev1.NodeServiceServer.
func (s *service) GetReplica(_ context.Context, req *nodev1.GetReplicaRequest) (*nodev1.GetReplicaResponse, error) {
	status, err := s.cfg.Groups.Status(groupFromProto(req.GetGroup()))
	if err != nil {
		return nil, err
	}
	res := status.Proto()
	res.TimeMs = time.Now().UnixMilli()
	return res, nil
}

// DigestLog implements nodev1.NodeServiceServer.
func (s *service) DigestLog(ctx context.Context, req *nodev1.DigestLogRequest) (*nodev1.DigestLogResponse, error) {
	return s.cfg.Digests.DigestLog(ctx, req)
}

// ChangeMembership implements nodev1.NodeServiceServer.
func (s *service) ChangeMembership(ctx context.Context, req *nodev1.ChangeMembershipRequest) (*nodev1.ChangeMembershipResponse, error) {
	index, err := s.cfg.Groups.ChangeMembership(ctx, groupFromProto(req.GetGroup()), req.GetChange(), req.GetReplicaId(), req.GetPreviousIndex())
	return &nodev1.ChangeMembershipResponse{Index: index}, err
}

// TransferLeadership implements nodev1.NodeServiceServer.
func (s *service) TransferLeadership(ctx context.Context, req *nodev1.TransferLeadershipRequest) (*nodev1.TransferLeadershipResponse, error) {
	return &nodev1.TransferLeadershipResponse{}, s.cfg.Groups.TransferLeadership(ctx, groupFromProto(req.GetGroup()), req.GetReplicaId())
}
