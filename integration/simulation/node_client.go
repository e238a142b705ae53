package simulation

import (
	"context"
	"errors"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// requestTimeout limits a request to one node.
	requestTimeout = 4 * time.Second
	retryInterval  = 200 * time.Millisecond
)

// nodeClient sends requests to a single node. It does not retry or fail over to another node.
type nodeClient struct {
	streamhousev1.StreamHouseServiceClient

	node    string
	cluster streamhousev1.ClusterServiceClient
	scaling streamhousev1.ScalingServiceClient
	queues  streamhousev1.QueueServiceClient
	conn    *grpc.ClientConn
}

func newNodeClient(c *cluster.Cluster, n *cluster.Node, host int, interceptors ...grpc.UnaryClientInterceptor) (*nodeClient, error) {
	conn, err := grpc.NewClient("passthrough:///"+n.Addr(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(c.Net.Host(cluster.ClientIP(host)).Dial),
		grpc.WithChainUnaryInterceptor(interceptors...),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: time.Second,
		}))
	if err != nil {
		return nil, err
	}
	return &nodeClient{
		StreamHouseServiceClient: streamhousev1.NewStreamHouseServiceClient(conn), node: n.ID, queues: streamhousev1.NewQueueServiceClient(conn),
		cluster: streamhousev1.NewClusterServiceClient(conn), scaling: streamhousev1.NewScalingServiceClient(conn), conn: conn,
	}, nil
}

// errorReason returns the reason from an error's ErrorInfo.
func errorReason(err error) string {
	info, _ := streamhousev1.FindErrorInfo(status.Convert(err))
	return info.GetReason()
}

// logStartOf returns the log start offset from an OFFSET_OUT_OF_RANGE error, or 0 for any other result.
func logStartOf(err error) int64 {
	info, _ := streamhousev1.FindErrorInfo(status.Convert(err))
	offset, _ := strconv.ParseInt(info.GetMetadata()["log_start_offset"], 10, 64)
	return offset
}

// retry calls f until it succeeds or ctx is done. In the latter case, it returns the last error of f.
func retry(ctx context.Context, f func(context.Context) error) error {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		err := f(attemptCtx)
		cancel()
		if err == nil {
			return nil
		}
		if pause.For(ctx, retryInterval) != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}
