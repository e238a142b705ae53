package node

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// A request reports the readiness at its own time, and does not change the status that watchers see.
func TestHealthRequestsReportCurrentReadiness(t *testing.T) {
	t.Parallel()
	notReady := errors.New("starting")
	s := newHealthServer(t.Context(), func(context.Context) error { return notReady }, "", "log")
	check := func(server healthpb.HealthServer, service string) string {
		res, err := server.Check(t.Context(), &healthpb.HealthCheckRequest{Service: service})
		require.NoError(t, err)
		return res.GetStatus().String()
	}
	for _, tc := range []struct {
		notReady error
		want     string
	}{{errors.New("no leader"), "NOT_SERVING"}, {nil, "SERVING"}} {
		notReady = tc.notReady
		list, err := s.List(t.Context(), &healthpb.HealthListRequest{})
		require.NoError(t, err)
		for _, service := range []string{"", "log"} {
			require.Equal(t, tc.want, check(s, service))
			require.Equal(t, tc.want, list.GetStatuses()[service].GetStatus().String())
			require.Equal(t, "NOT_SERVING", check(s.Server, service), "the published status")
		}
	}

	_, err := s.Check(t.Context(), &healthpb.HealthCheckRequest{Service: "other"})
	require.Equal(t, codes.NotFound, status.Code(err))
}
