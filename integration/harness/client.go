package harness

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// maxMessageBytes exceeds the size of any response from a node.
const maxMessageBytes = 128 << 20

// Client is a raw gRPC client for one node.
type Client struct {
	streamhousev1.StreamHouseServiceClient
	streamhousev1.ClusterServiceClient
	Conn *grpc.ClientConn
}

// Dial returns a new client for the node.
func (n *Node) Dial() *Client { return Dial(n.t, n.GRPCAddr, n.cluster.Credentials()) }

// Dial returns a client for addr. The client reconnects to a restarted node within about half a second.
func Dial(tb testing.TB, addr string, creds credentials.TransportCredentials) *Client {
	tb.Helper()
	conn, err := grpc.NewClient(addr,
		grpc.WithTransportCredentials(creds),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, MaxDelay: 500 * time.Millisecond},
			MinConnectTimeout: 5 * time.Second, // On a busy machine, a TLS handshake can take more than a second.
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes), grpc.MaxCallSendMsgSize(maxMessageBytes)))
	if err != nil {
		tb.Fatalf("create a client for %s: %v", addr, err)
	}
	tb.Cleanup(func() { _ = conn.Close() })
	return &Client{
		StreamHouseServiceClient: streamhousev1.NewStreamHouseServiceClient(conn),
		ClusterServiceClient:     streamhousev1.NewClusterServiceClient(conn),
		Conn:                     conn,
	}
}

// Reason returns the reason in an error's ErrorInfo, or "" if it has none.
func Reason(err error) string {
	info, _ := streamhousev1.FindErrorInfo(status.Convert(err))
	return info.GetReason()
}

// ErrorMetadata returns the metadata in an error's ErrorInfo.
func ErrorMetadata(err error) map[string]string {
	info, _ := streamhousev1.FindErrorInfo(status.Convert(err))
	return info.GetMetadata()
}

// RetryDelay returns the delay in an error's RetryInfo, and whether the error has one.
func RetryDelay(err error) (time.Duration, bool) {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.RetryInfo); ok {
			return info.GetRetryDelay().AsDuration(), true
		}
	}
	return 0, false
}

// Describe formats an error with its reason and metadata, for test output.
func Describe(err error) string {
	return fmt.Sprintf("%v [%s %v]", err, Reason(err), ErrorMetadata(err))
}

// IsRetryable reports whether an idempotent request that failed with err may succeed later, on the same node or
// another.
func IsRetryable(err error) bool {
	if errors.Is(err, context.DeadlineExceeded) {
		return true
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted:
		return true
	default:
		return false
	}
}

// Retry calls f with the clients in round-robin order until f succeeds, f returns a non-retryable error, or ctx is
// done.
func Retry(ctx context.Context, clients []*Client, f func(ctx context.Context, c *Client) error) error {
	next := 0
	var permanentErr error
	err := Poll(ctx, func(ctx context.Context) error {
		c := clients[next%len(clients)]
		next++
		callCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		err := f(callCtx, c)
		if err != nil && !IsRetryable(err) && ctx.Err() == nil {
			permanentErr = err
			return nil
		}
		return err
	})
	return errors.Join(permanentErr, err)
}

// IsCode reports whether err has the given gRPC code and reason.
func IsCode(err error, code codes.Code, reason string) bool {
	return status.Code(err) == code && Reason(err) == reason
}
