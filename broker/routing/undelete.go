package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/shard/group"
)

// The requests in this file are sent only from fsm.FeatureLevelUndelete on, so every node implements them.

// ForgetProducers prepares trashed partitions for their restore, and returns the leader's Raft term.
func (t Target) ForgetProducers(ctx context.Context, partitionIDs []uint64, renamed bool) (term uint64, err error) {
	req := &nodev1.ForgetProducersRequest{Shard: t.Shard, PartitionIds: partitionIDs, Renamed: renamed}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.ForgetProducers, (*service).ForgetProducers)
	return res.GetTerm(), err
}

// ForgetProducers implements nodev1.NodeServiceServer.
func (s *service) ForgetProducers(ctx context.Context, req *nodev1.ForgetProducersRequest) (*nodev1.ForgetProducersResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	term, err := local.ForgetProducers(ctx, req.GetPartitionIds(), req.GetRenamed())
	return &nodev1.ForgetProducersResponse{Term: term}, err
}

// FindTopicGroups returns the shard's groups with offsets in the given partitions, and those with members on a topic
// name.
func (t Target) FindTopicGroups(ctx context.Context, topic string, partitionIDs []uint64) (group.TopicGroups, error) {
	req := &nodev1.FindTopicGroupsRequest{Shard: t.Shard, Topic: topic, PartitionIds: partitionIDs}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.FindTopicGroups, (*service).FindTopicGroups)
	return group.TopicGroups{WithOffsets: res.GetWithOffsets(), WithMembers: res.GetWithMembers()}, err
}

// FindTopicGroups implements nodev1.NodeServiceServer.
func (s *service) FindTopicGroups(ctx context.Context, req *nodev1.FindTopicGroupsRequest) (*nodev1.FindTopicGroupsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	found, err := local.GroupCoordinator().FindTopicGroups(ctx, req.GetTopic(), req.GetPartitionIds())
	return &nodev1.FindTopicGroupsResponse{WithOffsets: found.WithOffsets, WithMembers: found.WithMembers}, err
}
