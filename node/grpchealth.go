package node

import (
	"context"
	"time"

	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// healthTick is the longest time that a watcher of the gRPC health status waits to learn of a change.
const healthTick = 250 * time.Millisecond

// healthServer reports the node's readiness through gRPC's standard health service. The embedded server knows the
// names of the services, and holds the status that was last published to watchers.
//
// Check and List evaluate the readiness for each request, as /ready does. The published status would not do: a transfer
// of the metadata leadership leaves a node without a leader for a few milliseconds, and a tick in that moment marks the
// node as not serving until the next one.
type healthServer struct {
	*health.Server

	ready    func(context.Context) error
	services []string
}

func newHealthServer(ctx context.Context, ready func(context.Context) error, services ...string) *healthServer {
	s := &healthServer{Server: health.NewServer(), ready: ready, services: services}
	s.publish(ctx) // the embedded server starts as SERVING
	return s
}

// Check implements healthpb.HealthServer.
func (s *healthServer) Check(ctx context.Context, req *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	if _, err := s.Server.Check(ctx, req); err != nil {
		return nil, err // the service is unknown
	}
	return &healthpb.HealthCheckResponse{Status: s.status(ctx)}, nil
}

// List implements healthpb.HealthServer.
func (s *healthServer) List(ctx context.Context, _ *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	current := &healthpb.HealthCheckResponse{Status: s.status(ctx)}
	statuses := make(map[string]*healthpb.HealthCheckResponse, len(s.services))
	for _, service := range s.services {
		statuses[service] = current
	}
	return &healthpb.HealthListResponse{Statuses: statuses}, nil
}

// run publishes the status to watchers periodically. When ctx is done, it publishes NOT_SERVING permanently.
func (s *healthServer) run(ctx context.Context) error {
	defer s.Shutdown()
	for pause.For(ctx, pause.Aligned(healthTick)) == nil {
		s.publish(ctx)
	}
	return nil
}

func (s *healthServer) publish(ctx context.Context) {
	status := s.status(ctx)
	for _, service := range s.services {
		s.SetServingStatus(service, status)
	}
}

func (s *healthServer) status(ctx context.Context) healthpb.HealthCheckResponse_ServingStatus {
	if s.ready(ctx) != nil {
		return healthpb.HealthCheckResponse_NOT_SERVING
	}
	return healthpb.HealthCheckResponse_SERVING
}
