package grpc

import (
	"context"
	"net"

	"google.golang.org/grpc/peer"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/shard/group"
)

// CommitOffset implements streamhousev1.StreamHouseServiceServer.
func (s *service) CommitOffset(ctx context.Context, req *streamhousev1.CommitOffsetRequest) (*streamhousev1.CommitOffsetResponse, error) {
	partitions := make([]broker.PartitionCommit, len(req.GetOffsets()))
	for i, o := range req.GetOffsets() {
		partitions[i] = broker.PartitionCommit{
			Partition: o.GetPartition(), Offset: group.Offset{PartitionID: o.GetPartitionId(), Offset: o.GetOffset(), Metadata: o.GetMetadata()},
		}
	}
	return &streamhousev1.CommitOffsetResponse{}, s.broker.CommitOffsets(ctx, &broker.OffsetCommit{
		Group:  req.GetGroup(),
		Topics: []broker.TopicCommit{{Topic: req.GetTopic(), Partitions: partitions}},
		Member: group.Committer{MemberID: req.GetMemberId(), Epoch: req.GetMemberEpoch(), Sequence: req.GetCommitSequence()},
	})
}

// GetOffset implements streamhousev1.StreamHouseServiceServer.
func (s *service) GetOffset(ctx context.Context, req *streamhousev1.GetOffsetRequest) (*streamhousev1.GetOffsetResponse, error) {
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
	for _, tp := range req.GetOwned() {
		h.Owned = append(h.Owned, broker.TopicPartitions{Topic: tp.GetTopic(), Partitions: tp.GetPartitions(), IDs: tp.GetPartitionIds()})
	}
	assignment, err := s.broker.Heartbeat(ctx, h)
	if err != nil {
		return nil, err
	}
	return &streamhousev1.GroupHeartbeatResponse{
		MemberEpoch: assignment.Epoch, HeartbeatIntervalMs: int32(assignment.Interval.Milliseconds()), Assigned: partitionsToProto(assignment.Assigned),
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

func partitionsToProto(list []broker.TopicPartitions) []*streamhousev1.TopicPartitions {
	var out []*streamhousev1.TopicPartitions
	for _, tp := range list {
		out = append(out, &streamhousev1.TopicPartitions{Topic: tp.Topic, Partitions: tp.Partitions, PartitionIds: tp.IDs})
	}
	return out
}

// LeaveGroup implements streamhousev1.StreamHouseServiceServer.
func (s *service) LeaveGroup(ctx context.Context, req *streamhousev1.LeaveGroupRequest) (*streamhousev1.LeaveGroupResponse, error) {
	l := group.Leave{MemberID: req.GetMemberId(), Epoch: req.GetMemberEpoch(), Temporary: req.GetAway()}
	return &streamhousev1.LeaveGroupResponse{}, s.broker.LeaveGroup(ctx, req.GetGroup(), l)
}

// DeleteGroup implements streamhousev1.StreamHouseServiceServer.
func (s *service) DeleteGroup(ctx context.Context, req *streamhousev1.DeleteGroupRequest) (*streamhousev1.DeleteGroupResponse, error) {
	return &streamhousev1.DeleteGroupResponse{}, s.admin.DeleteGroup(ctx, req.GetGroup())
}

// ListGroups implements streamhousev1.StreamHouseServiceServer.
func (s *service) ListGroups(ctx context.Context, _ *streamhousev1.ListGroupsRequest) (*streamhousev1.ListGroupsResponse, error) {
	groups, err := s.admin.ListGroups(ctx)
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListGroupsResponse{}
	for _, g := range groups {
		res.Groups = append(res.Groups, &streamhousev1.GroupListing{Group: g.Name, State: groupState(&g.State), Members: int32(len(g.Members)), Shard: g.Shard})
	}
	return res, nil
}

func groupState(g *group.State) streamhousev1.GroupState {
	switch {
	case len(g.Members) == 0:
		return streamhousev1.GroupState_GROUP_STATE_EMPTY
	case g.Reconciling:
		return streamhousev1.GroupState_GROUP_STATE_REBALANCING
	default:
		return streamhousev1.GroupState_GROUP_STATE_STABLE
	}
}

// DescribeGroup implements streamhousev1.StreamHouseServiceServer.
func (s *service) DescribeGroup(ctx context.Context, req *streamhousev1.DescribeGroupRequest) (*streamhousev1.DescribeGroupResponse, error) {
	g, err := s.admin.Group(ctx, req.GetGroup())
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.DescribeGroupResponse{
		Group: g.Name, State: groupState(&g.State), Epoch: g.Epoch, Shard: g.Shard, Coordinator: g.Coordinator,
	}
	for _, m := range g.Members {
		res.Members = append(res.Members, &streamhousev1.GroupMember{
			MemberId: m.Spec.MemberID, InstanceId: m.Spec.InstanceID, ClientId: m.Spec.ClientID, ClientHost: m.Spec.ClientHost,
			MemberEpoch: m.Epoch, Topics: m.Spec.Topics, Away: m.Away,
			Assigned: partitionsToProto(m.Assigned), Revoking: partitionsToProto(m.Revoking),
		})
	}
	for _, p := range g.Partitions {
		res.Partitions = append(res.Partitions, &streamhousev1.GroupPartition{
			Topic: p.Topic, Partition: p.Partition, CommittedOffset: p.Committed, Metadata: p.Metadata,
			LogStartOffset: p.LogStart, HighWatermark: p.HighWatermark, Lag: p.Lag, LagSeconds: p.LagSeconds, MemberId: p.MemberID,
			LogEndOffset: p.LogEnd,
		})
	}
	return res, nil
}
