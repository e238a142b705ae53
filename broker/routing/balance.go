package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
)

// Balancer describes the load of this node and of the cluster. *balancer.Balancer implements it. Implementations must
// be safe for concurrent use.
type Balancer interface {
	// GetLoad returns the traffic that this node has measured.
	GetLoad(req *nodev1.GetLoadRequest) *nodev1.GetLoadResponse
	// GetBalancePlan collects the load of all nodes and returns the plan for it.
	GetBalancePlan(ctx context.Context) *nodev1.GetBalancePlanResponse
}

// GetLoad implements nodev1.NodeServiceServer.
func (s *service) GetLoad(ctx context.Context, req *nodev1.GetLoadRequest) (*nodev1.GetLoadResponse, error) {
	if s.cfg.Balancer == nil {
		return s.UnimplementedNodeServiceServer.GetLoad(ctx, req)
	}
	return s.cfg.Balancer.GetLoad(req), nil
}

// GetBalancePlan implements nodev1.NodeServiceServer.
func (s *service) GetBalancePlan(ctx context.Context, req *nodev1.GetBalancePlanRequest) (*nodev1.GetBalancePlanResponse, error) {
	if s.cfg.Balancer == nil {
		return s.UnimplementedNodeServiceServer.GetBalancePlan(ctx, req)
	}
	return s.cfg.Balancer.GetBalancePlan(ctx), nil
}
