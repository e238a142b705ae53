package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
)

// Mirrors serves other nodes' requests about mirrors. *mirror.Controller implements it. Implementations must be safe
// for concurrent use.
type Mirrors interface {
	// GetMirrorStatus returns the progress of a mirror. It does not wait for the source.
	GetMirrorStatus(ctx context.Context, req *nodev1.GetMirrorStatusRequest) (*nodev1.GetMirrorStatusResponse, error)
	// GetMirrorErrors returns what keeps this node from copying for a mirror.
	GetMirrorErrors(req *nodev1.GetMirrorErrorsRequest) *nodev1.GetMirrorErrorsResponse
	// CopyMirrorSchemas imports the source's registry now. It fails unless this node leads the metadata group.
	CopyMirrorSchemas(ctx context.Context) error
}

// MirrorStatus asks another node for the status of a mirror, which may list many partitions.
func (r *Router) MirrorStatus(ctx context.Context, nodeID string, req *nodev1.GetMirrorStatusRequest) (*nodev1.GetMirrorStatusResponse, error) {
	return query(ctx, r, nodeID, 3*QueryTimeout, req, nodev1.NodeServiceClient.GetMirrorStatus)
}

// MirrorErrors asks another node what keeps it from copying for a mirror. It waits at most QueryTimeout.
func (r *Router) MirrorErrors(ctx context.Context, nodeID string, req *nodev1.GetMirrorErrorsRequest) (*nodev1.GetMirrorErrorsResponse, error) {
	return query(ctx, r, nodeID, QueryTimeout, req, nodev1.NodeServiceClient.GetMirrorErrors)
}

// CopyMirrorSchemas asks the metadata leader to import the source's registry now.
func (r *Router) CopyMirrorSchemas(ctx context.Context, nodeID string) error {
	client, err := r.cfg.Peers.Client(nodeID)
	if err == nil {
		_, err = client.CopyMirrorSchemas(ctx, &nodev1.CopyMirrorSchemasRequest{})
	}
	return err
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

// CopyMirrorSchemas implements nodev1.NodeServiceServer.
func (s *service) CopyMirrorSchemas(ctx context.Context, req *nodev1.CopyMirrorSchemasRequest) (*nodev1.CopyMirrorSchemasResponse, error) {
	if s.cfg.Mirrors == nil {
		return s.UnimplementedNodeServiceServer.CopyMirrorSchemas(ctx, req)
	}
	return &nodev1.CopyMirrorSchemasResponse{}, s.cfg.Mirrors.CopyMirrorSchemas(ctx)
}
