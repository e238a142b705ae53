package node

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// healthTick is the longest time that a watcher of the gRPC health status waits to learn of a change.
const healthTick = 250 * time.Millisecond

// healthServer reports the node's readiness through gRPC's standard health service.
//
// Each request evaluates the readiness, as /ready does. The result of the last periodic check would not do: a transfer
// of the metadata leadership leaves a node without a leader for a few milliseconds, and a check in that moment would
// mark the node as not serving for a whole tick.
type healthServer struct {
	*health.Server

	ready    func(context.Context) error
	services []string

	mu sync.Mutex // prevents an older result from overwriting a newer one
}

// Check implements healthpb.HealthServer.
func (s *healthServer) Check(ctx context.Context, req *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	s.refresh(ctx)
	return s.Server.Check(ctx, req)
}

// List implements healthpb.HealthServer.
func (s *healthServer) List(ctx context.Context, req *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	s.refresh(ctx)
	return s.Server.List(ctx, req)
}

// run keeps the status current for watchers. When ctx is done, it sets the status to NOT_SERVING permanently.
func (s *healthServer) run(ctx context.Context) error {
	defer s.Shutdown()
	for {
		s.refresh(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause.Aligned(healthTick)):
		}
	}
}

func (s *healthServer) refresh(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := healthpb.HealthCheckResponse_SERVING
	if s.ready(ctx) != nil {
		status = healthpb.HealthCheckResponse_NOT_SERVING
	}
	for _, service := range s.services {
		s.SetServingStatus(service, status)
	}
}
