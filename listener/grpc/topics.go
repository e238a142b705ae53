package grpc

import (
	"context"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// CreateTopic implements streamhousev1.StreamHouseServiceServer.
func (s *service) CreateTopic(ctx context.Context, req *streamhousev1.CreateTopicRequest) (*streamhousev1.CreateTopicResponse, error) {
	t, err := s.admin.CreateTopic(ctx, req.GetName(), req.GetPartitions(), req.GetConfig())
	if err != nil {
		return nil, err
	}
	return &streamhousev1.CreateTopicResponse{Topic: topicToProto(t)}, nil
}

// GetTopic implements streamhousev1.StreamHouseServiceServer.
func (s *service) GetTopic(ctx context.Context, req *streamhousev1.GetTopicRequest) (*streamhousev1.GetTopicResponse, error) {
	t, err := s.admin.Topic(ctx, req.GetName())
	if err != nil {
		return nil, err
	}
	limits := s.broker.Limits(t.Topic)
	res := &streamhousev1.GetTopicResponse{
		Topic: topicToProto(t), MaxRecordBytes: int64(limits.RecordBytes), MaxRequestBytes: int64(limits.RequestBytes),
		Outdated: s.broker.Locator().Outdated(),
	}
	if req.GetIncludeCompaction() {
		for i, c := range s.admin.DescribeCompaction(ctx, t) {
			p := &t.Partitions[i]
			res.Topic.Partitions[i].Compaction = &streamhousev1.PartitionCompaction{
				State: c.State.String(), Explanation: c.Explanation, CompactedEndOffset: p.CompactedEnd, DirtyRatio: c.DirtyRatio,
				LastPassMs: p.CompactedMs, DueMs: c.DueSinceMs, TombstonesEndOffset: p.Tombstones.End, TombstonesUntilMs: c.TombstonesUntilMs,
			}
		}
	}
	for _, n := range s.admin.ReplicaNodes(t) {
		res.Nodes = append(res.Nodes, &streamhousev1.NodeAddress{NodeId: n.ID, GrpcAddr: n.Listeners[fsm.ListenerGRPC]})
	}
	return res, nil
}

// ListTopics implements streamhousev1.StreamHouseServiceServer.
func (s *service) ListTopics(ctx context.Context, _ *streamhousev1.ListTopicsRequest) (*streamhousev1.ListTopicsResponse, error) {
	topics, err := s.admin.VisibleTopics(ctx)
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListTopicsResponse{Topics: make([]*streamhousev1.TopicSummary, len(topics)), Outdated: s.broker.Locator().Outdated()}
	for i, t := range topics {
		res.Topics[i] = &streamhousev1.TopicSummary{
			Name: t.Name, Uuid: t.UUID[:], Partitions: int32(len(t.PartitionIDs)), Config: t.Config, CreatedMs: t.CreatedMs,
		}
	}
	return res, nil
}

// AlterTopic implements streamhousev1.StreamHouseServiceServer.
func (s *service) AlterTopic(ctx context.Context, req *streamhousev1.AlterTopicRequest) (*streamhousev1.AlterTopicResponse, error) {
	t, err := s.admin.AlterTopic(ctx, admin.TopicChange{
		Name: req.GetName(), Partitions: req.GetPartitions(), Set: req.GetSetConfig(), Unset: req.GetUnsetConfig(),
		EnableCompaction: req.GetEnableCompaction(),
	})
	if err != nil {
		return nil, err
	}
	return &streamhousev1.AlterTopicResponse{Topic: topicToProto(t), CompactionEnabled: req.GetEnableCompaction()}, nil
}

// DeleteTopic implements streamhousev1.StreamHouseServiceServer.
func (s *service) DeleteTopic(ctx context.Context, req *streamhousev1.DeleteTopicRequest) (*streamhousev1.DeleteTopicResponse, error) {
	return &streamhousev1.DeleteTopicResponse{}, s.admin.DeleteTopic(ctx, req.GetName())
}

func topicToProto(t *locate.TopicInfo) *streamhousev1.Topic {
	out := &streamhousev1.Topic{
		Name: t.Name, Uuid: t.UUID[:], Config: t.Config, CreatedMs: t.CreatedMs, CompactionHeld: t.CompactionHeld,
		Partitions: make([]*streamhousev1.Partition, len(t.Partitions)),
	}
	for i, p := range t.Partitions {
		out.Partitions[i] = &streamhousev1.Partition{
			Partition: p.Number, Id: p.ID, Shard: p.Shard, LogStartOffset: p.LogStart, UploadedEndOffset: p.UploadedEnd,
			Segments: int64(len(p.Segments)), SegmentBytes: p.SegmentBytes(), Leader: p.Leader, Replicas: p.Replicas, Pinned: p.Pinned,
		}
	}
	return out
}

// ListOffsets implements streamhousev1.StreamHouseServiceServer.
func (s *service) ListOffsets(ctx context.Context, req *streamhousev1.ListOffsetsRequest) (*streamhousev1.ListOffsetsResponse, error) {
	var at broker.Position
	switch p := req.GetPosition().(type) {
	case *streamhousev1.ListOffsetsRequest_Earliest:
		at = broker.Earliest
	case *streamhousev1.ListOffsetsRequest_Latest:
		at = broker.Latest
	case *streamhousev1.ListOffsetsRequest_TimestampMs:
		at = broker.AtTime(p.TimestampMs)
	default:
		return nil, reason.Invalid("position", "must be set")
	}
	isolation, err := isolationFromProto(req.GetIsolation())
	if err != nil {
		return nil, err
	}
	offsets, err := s.broker.ListOffsets(ctx, req.GetTopic(), req.GetPartitions(), at.With(isolation))
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListOffsetsResponse{Offsets: make([]*streamhousev1.ListedOffset, len(offsets))}
	for i, o := range offsets {
		res.Offsets[i] = &streamhousev1.ListedOffset{Partition: o.Partition, PartitionId: o.PartitionID, Offset: o.Offset, TimestampMs: o.TimestampMs}
	}
	return res, nil
}
