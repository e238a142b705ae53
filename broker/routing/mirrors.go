package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
)

// Mirrors reports what this node knows about mirrors. *mirror.Controller implements it. Implementations must be safe
// for concurrent use.
type Mirrors interface {
	// GetMirrorStatus returns the progress of a mirror. It does not wait for the source.
	GetMirrorStatus(ctx context.Context, req *nodev1.GetMirrorStatusRequest) (*nodev1.GetMirrorStatusResponse, error)
	// GetMirrorErrors returns what keeps this node from copying for a mirror.
	GetMirrorErrors(req *nodev1.GetMirrorErrorsRequest) *nodev1.GetMirrorErrorsResponse
}

// MirrorStatus asks another node for the status of a mirror, which may list many partitions.
func (r *Router) MirrorStatus(ctx context.Context, nodeID string, req *nodev1.GetMirrorStatusRequest) (*nodev1.GetMirrorStatusResponse, error) {
	client, err := r.cfg.Peers.Client(nodeID)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*QueryTimeout)
	defer cancel()
	return client.GetMirrorStatus(ctx, req)
}

// MirrorErrors asks another node what keeps it from copying for a mirror. It waits at most QueryTimeout.
func (r *Router) MirrorErrors(ctx context.Context, nodeID string, req *nodev1.GetMirrorErrorsRequest) (*nodev1.GetMirrorErrorsResponse, error) {
	client, err := r.cfg.Peers.Client(nodeID)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, QueryTimeout)
	defer cancel()
	return client.GetMirrorErrors(ctx, req)
}

// GetMirrorStatus implements nodev1.NodeServiceServer.
func (s *service) GetMirrorStatus(ctx context.Context, req *nodev1.GetMirrorStatusRequest) (*nodev1.GetMirrorStatusResponse, error) {
	if s.cfg.Mirrors == nil {
		return s.UnimplementedNodeServiceServer.GetMirrorStatus(ctx, req)
	}
	return s.cfg.Mirrors.GetMirrorStatus(ctx, req)
}

// GetMirrorErrors implements nodev1.NodeServiceServer.
func (s *service) GetMirrorErrors(ctx context.Context, req *nodev1.GetMirrorErrorsRequest) (*nodev1.GetMirrorErrorsResponse, error) {
	if s.cfg.Mirrors == nil {
		return s.UnimplementedNodeServiceServer.GetMirrorErrors(ctx, req)
	}
	return s.cfg.Mirrors.GetMirrorErrors(req), nil
}
