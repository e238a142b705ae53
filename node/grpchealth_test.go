package node

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

// A request reports the readiness at its own time, without a periodic check. A stopped server never reports
// SERVING.
func TestHealthRequestsReportCurrentReadiness(t *testing.T) {
	t.Parallel()
	var notReady error
	s := &healthServer{Server: health.NewServer(), ready: func(context.Context) error { return notReady }, services: []string{"", "log"}}
	check := func() string {
		res, err := s.Check(t.Context(), &healthpb.HealthCheckRequest{Service: "log"})
		require.NoError(t, err)
		return res.GetStatus().String()
	}
	list := func() string {
		res, err := s.List(t.Context(), &healthpb.HealthListRequest{})
		require.NoError(t, err)
		return res.GetStatuses()[""].GetStatus().String()
	}
	for _, status := range []func() string{check, list} {
		notReady = errors.New("no leader")
		require.Equal(t, "NOT_SERVING", status())
		notReady = nil
		require.Equal(t, "SERVING", status())
	}

	stopped, stop := context.WithCancel(t.Context())
	stop()
	require.NoError(t, s.run(stopped))
	require.Equal(t, "NOT_SERVING", check())
}
