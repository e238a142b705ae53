package grpc

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/tap"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// errWrongCluster does not name this cluster, because the caller has not been authenticated.
var errWrongCluster = reason.Sentinel(reason.WrongCluster,
	"this node is not in the cluster that the header "+streamhousev1.ClusterIDHeader+" names; nothing was written")

// clusterCheck keeps out the clients of other clusters, which reach this node if it has taken over an address of
// theirs.
type clusterCheck struct {
	id   string
	auth *auth.Authorizer
}

// tap returns a tap handle that rejects such a client, and passes all others to next. The check comes first, because a
// client stops at a denial of its credentials. It counts no error, which would raise an alert for the wrong cluster.
func (c clusterCheck) tap(next tap.ServerInHandle) tap.ServerInHandle {
	return func(ctx context.Context, info *tap.Info) (context.Context, error) {
		for _, expected := range info.Header[streamhousev1.ClusterIDHeader] {
			if !strings.EqualFold(expected, c.id) {
				return ctx, grpcserver.ToStatus(errWrongCluster)
			}
		}
		return next(ctx, info)
	}
}

// unary is a grpc.UnaryServerInterceptor that returns the cluster's ID to a client that has named none.
func (c clusterCheck) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if len(metadata.ValueFromIncomingContext(ctx, streamhousev1.ClusterIDHeader)) == 0 && c.mayLearnID(ctx, info.FullMethod) {
		_ = grpc.SetTrailer(ctx, metadata.Pairs(streamhousev1.ClusterIDHeader, c.id)) // It fails only if the client is gone.
	}
	return handler(ctx, req)
}

// mayLearnID reports whether the caller has acceptable credentials. Admission ensures that for all but health checks.
func (c clusterCheck) mayLearnID(ctx context.Context, method string) bool {
	if !auth.Methods[method].AllowAnonymous {
		return true
	}
	header, _ := metadata.FromIncomingContext(ctx)
	return !c.auth.MustAuthenticate(callerOf(ctx, &tap.Info{Header: header}))
}
