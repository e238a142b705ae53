package grpc

import (
	"context"
	"net"
	"slices"

	"google.golang.org/grpc/peer"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/shard/group"
)

// CommitOffset implements streamhousev1.StreamHouseServiceServer.
func (s *service) CommitOffset(ctx context.Context, req *streamhousev1.CommitOffsetRequest) (*streamhousev1.CommitOffsetResponse, error) {
	return &streamhousev1.CommitOffsetResponse{}, s.broker.CommitOffsets(ctx, &broker.OffsetCommit{
		Group:  req.GetGroup(),
		Topics: []broker.TopicCommit{topicCommit(req.GetTopic(), req.GetOffsets())},
		Member: group.Committer{MemberID: req.GetMemberId(), Epoch: req.GetMemberEpoch(), Sequence: req.GetCommitSequence()},
	})
}

// ResetOffsets implements streamhousev1.StreamHouseServiceServer.
func (s *service) ResetOffsets(ctx context.Context, req *streamhousev1.ResetOffsetsRequest) (*streamhousev1.ResetOffsetsResponse, error) {
	commit := &broker.OffsetCommit{Group: req.GetGroup(), Reset: true, Topics: make([]broker.TopicCommit, 0, len(req.GetTopics()))}
	for _, t := range req.GetTopics() {
		commit.Topics = append(commit.Topics, topicCommit(t.GetTopic(), t.GetOffsets()))
	}
	return &streamhousev1.ResetOffsetsResponse{}, s.broker.CommitOffsets(ctx, commit)
}

func topicCommit(topic string, offsets []*streamhousev1.CommittedOffset) broker.TopicCommit {
	partitions := make([]broker.PartitionCommit, len(offsets))
	for i, o := range offsets {
		partitions[i] = broker.PartitionCommit{
			Partition: o.GetPartition(), Offset: group.Offset{PartitionID: o.GetPartitionId(), Offset: o.GetOffset(), Metadata: o.GetMetadata()},
		}
	}
	return broker.TopicCommit{Topic: topic, Partitions: partitions}
}

// GetOffset implements streamhousev1.StreamHouseServiceServer.
func (s *service) GetOffset(ctx context.Context, req *streamhousev1.GetOffsetRequest) (*streamhousev1.GetOffsetResponse, error) {
	if err := checkPartitionList(req.GetPartitions()); err != nil {
		return nil, err
	}
	offsets, err := s.broker.CommittedOffsets(ctx, req.GetGroup(), req.GetTopic(), req.GetPartitions())
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.GetOffsetResponse{}
	for _, o := range offsets {
		res.Offsets = append(res.Offsets, &streamhousev1.CommittedOffset{
			Partition: o.Partition, PartitionId: o.PartitionID, Offset: o.Offset, Metadata: o.Metadata,
		})
	}
	return res, nil
}

// GroupHeartbeat implements streamhousev1.StreamHouseServiceServer.
func (s *service) GroupHeartbeat(ctx context.Context, req *streamhousev1.GroupHeartbeatRequest) (*streamhousev1.GroupHeartbeatResponse, error) {
	h := &broker.Heartbeat{
		Group: req.GetGroup(), Epoch: req.GetMemberEpoch(), Sequence: req.GetSequence(),
		Member: group.Spec{
			MemberID: req.GetMemberId(), InstanceID: req.GetInstanceId(), ClientID: req.GetClientId(), ClientHost: clientHost(ctx),
			Topics: req.GetTopics(), SessionTimeoutMs: req.GetSessionTimeoutMs(), RebalanceTimeoutMs: req.GetRebalanceTimeoutMs(),
		},
	}
	h.Owned = slices.Grow(h.Owned, len(req.GetOwned()))
	for _, tp := range req.GetOwned() {
		h.Owned = append(h.Owned, broker.TopicPartitions{Topic: tp.GetTopic(), Partitions: tp.GetPartitions(), IDs: tp.GetPartitionIds()})
	}
	assignment, err := s.broker.Heartbeat(ctx, h)
	if err != nil {
		return nil, err
	}
	return &streamhousev1.GroupHeartbeatResponse{
		MemberEpoch: assignment.Epoch, HeartbeatIntervalMs: int32(assignment.Interval.Milliseconds()), Assigned: admin.PartitionsToProto(assignment.Assigned),
	}, nil
}

// clientHost returns the client's address without the port.
func clientHost(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return ""
	}
	host, _, err := net.SplitHostPort(p.Addr.String())
	if err != nil {
		return p.Addr.String()
	}
	return host
}

// LeaveGroup implements streamhousev1.StreamHouseServiceServer.
func (s *service) LeaveGroup(ctx context.Context, req *streamhousev1.LeaveGroupRequest) (*streamhousev1.LeaveGroupResponse, error) {
	l := group.Leave{MemberID: req.GetMemberId(), Epoch: req.GetMemberEpoch(), Temporary: req.GetAway()}
	return &streamhousev1.LeaveGroupResponse{}, s.broker.LeaveGroup(ctx, req.GetGroup(), l)
}
