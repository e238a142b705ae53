package grpc

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/brokertest"
)

// dialBootstrap returns a connection without credentials to a node that is waiting for the object store.
func dialBootstrap(t *testing.T, needCredentials bool) *grpc.ClientConn {
	t.Helper()
	f := Bootstrap{
		NodeID: "n1", State: func() *streamhousev1.Founding { return &streamhousev1.Founding{WaitsFor: "s3://logs"} },
		Auth: auth.New(auth.Config{Metadata: brokertest.NewMetadata(t), RequireCredentials: needCredentials}), Logger: slog.New(slog.DiscardHandler),
	}
	return listen(t, f.Server(), f.Listener)
}

func TestBootstrappingNodeReportsState(t *testing.T) {
	conn := dialBootstrap(t, false)
	res, err := streamhousev1.NewClusterServiceClient(conn).GetClusterStatus(t.Context(), &streamhousev1.GetClusterStatusRequest{})
	require.NoError(t, err)
	require.Equal(t, "s3://logs", res.GetFounding().GetWaitsFor())

	_, err = streamhousev1.NewStreamHouseServiceClient(conn).ListTopics(t.Context(), &streamhousev1.ListTopicsRequest{})
	require.ErrorContains(t, err, "waiting for s3://logs")
	info, _ := streamhousev1.FindErrorInfo(status.Convert(err))
	require.Equal(t, "NO_LEADER", info.GetReason())

	long := &streamhousev1.GetTopicRequest{Name: strings.Repeat("x", bootstrapMessageBytes)}
	require.Equal(t, codes.ResourceExhausted, status.Code(conn.Invoke(t.Context(), streamhousev1.ClusterService_GetClusterStatus_FullMethodName, long, res)))
}

func TestBootstrappingNodeHidesStateFromUnauthenticatedClients(t *testing.T) {
	_, err := streamhousev1.NewClusterServiceClient(dialBootstrap(t, true)).GetClusterStatus(t.Context(), &streamhousev1.GetClusterStatusRequest{})
	require.Equal(t, codes.Unavailable, status.Code(err))
	require.NotContains(t, err.Error(), "s3://logs")
}
