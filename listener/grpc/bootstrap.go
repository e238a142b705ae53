package grpc

import (
	"context"
	"log/slog"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/tap"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// bootstrapMessageBytes limits the size of a status request. It is also the smallest flow control window that gRPC
// accepts.
const bootstrapMessageBytes = 64 << 10

// Bootstrap serves gRPC clients while a node has not joined a cluster yet. GetClusterStatus reports what the node is
// waiting for, and every other RPC fails with NO_LEADER. All fields are required.
type Bootstrap struct {
	NodeID string
	State  func() *streamhousev1.Founding
	Auth   *auth.Authorizer
	Logger *slog.Logger
}

// Server returns the gRPC server. Its listener must be wrapped with Listener.
func (b Bootstrap) Server(options ...grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append(options,
		grpc.InitialWindowSize(bootstrapMessageBytes), grpc.MaxRecvMsgSize(bootstrapMessageBytes), grpc.InTapHandle(b.tap), grpc.UnknownServiceHandler(b.status),
	)...)
}

// Listener wraps l for the server.
func (b Bootstrap) Listener(l net.Listener) net.Listener {
	return &inflight.Listener{
		Listener: l, Requests: inflight.NewLimiter(bootstrapMessageBytes), Responses: inflight.NewLimiter(bootstrapMessageBytes), MaxMessageBytes: bootstrapMessageBytes, Logger: b.Logger,
	}
}

// tap rejects every RPC except GetClusterStatus before its request is read. An unauthenticated caller gets a retriable
// error for any RPC, because its token may be valid in the cluster that this node joins.
func (b Bootstrap) tap(ctx context.Context, info *tap.Info) (context.Context, error) {
	rejection := reason.New(reason.NoLeader, "node %s has not joined a cluster yet", b.NodeID)
	if b.Auth.MustAuthenticate(callerOf(ctx, info)) {
		return ctx, grpcserver.ToStatus(rejection)
	}
	inflight.MarkAccepted(ctx)
	if info.FullMethodName != streamhousev1.ClusterService_GetClusterStatus_FullMethodName {
		rejection.Message += "; waiting for " + b.State().GetWaitsFor()
		return ctx, grpcserver.ToStatus(rejection)
	}
	return ctx, nil
}

func (b Bootstrap) status(_ any, s grpc.ServerStream) error {
	if err := s.RecvMsg(&streamhousev1.GetClusterStatusRequest{}); err != nil {
		return err
	}
	return s.SendMsg(&streamhousev1.GetClusterStatusResponse{NodeId: b.NodeID, Founding: b.State()})
}
