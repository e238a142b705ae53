package routing

import (
	"context"
	"strconv"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// service implements NodeService. It uses only this node's replicas and forwards no request but GetReplica. Handlers
// may return a response together with an error, because gRPC and the callers on this node then discard the response.
//
// Each handler is in the file of its caller. This file has those whose callers are in other packages.
type service struct {
	nodev1.UnimplementedNodeServiceServer

	cfg   ServerConfig
	polls *Polls
}

var _ nodev1.NodeServiceServer = (*service)(nil)

func (s *service) local(number uint32) (Replica, error) {
	replica, ok := s.cfg.Replicas.Local(number)
	if !ok {
		name := strconv.FormatUint(uint64(number), 10)
		return nil, reason.New(reason.ShardNotFound, "this node has no replica of shard %s", name).With("shard", name)
	}
	return replica, nil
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

// DigestLog implements nodev1.NodeServiceServer.
func (s *service) DigestLog(ctx context.Context, req *nodev1.DigestLogRequest) (*nodev1.DigestLogResponse, error) {
	return s.cfg.Digests.DigestLog(ctx, req)
}

// ChangeMembership implements nodev1.NodeServiceServer.
func (s *service) ChangeMembership(ctx context.Context, req *nodev1.ChangeMembershipRequest) (*nodev1.ChangeMembershipResponse, error) {
	index, err := s.cfg.Groups.ChangeMembership(ctx, groupFromProto(req.GetGroup()), req.GetChange(), req.GetReplicaId(), req.GetPreviousIndex())
	return &nodev1.ChangeMembershipResponse{Index: index}, err
}
