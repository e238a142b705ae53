package routing

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
)

// Target is the presumed leader of a shard for one attempt of a request, on this node or another. Its methods fail with
// NOT_LEADER if the replica is not the leader.
type Target struct {
	NodeID string
	// Shard differs from that of the call if the call has followed a move.
	Shard uint32
	// MaybeWritten means that an earlier attempt of this request may have been applied.
	MaybeWritten bool

	router *Router
	// local is set if the target is on this node, and client otherwise.
	local  Replica
	client nodev1.NodeServiceClient
}

func (r *Router) target(shard uint32, nodeID string) (Target, error) {
	if nodeID == r.cfg.NodeID {
		local, ok := r.cfg.Replicas.Local(shard)
		if !ok {
			return Target{}, NoLeader(shard, nil)
		}
		return Target{NodeID: nodeID, Shard: shard, router: r, local: local}, nil
	}
	client, err := r.cfg.Peers.Client(nodeID)
	if err != nil {
		return Target{}, NoLeader(shard, err)
	}
	return Target{NodeID: nodeID, Shard: shard, router: r, client: client}, nil
}

// send makes an RPC to a target, or calls the RPC's handler if the target is on this node. In that case, the messages are
// not marshaled, the error is not converted, and the handler's config has only Replicas. The handler looks up the replica
// again, and fails with SHARD_NOT_FOUND if it was removed, which OnLeader retries.
func send[Req, Res any](ctx context.Context, t Target, req Req,
	method func(nodev1.NodeServiceClient, context.Context, Req, ...grpc.CallOption) (Res, error),
	handler func(*service, context.Context, Req) (Res, error),
) (Res, error) {
	if t.local != nil {
		return handler(t.router.service, ctx, req)
	}
	return call(ctx, req, func(ctx context.Context, req Req, opts ...grpc.CallOption) (Res, error) {
		return method(t.client, ctx, req, opts...)
	})
}

// query makes an RPC to the node with the given ID, and waits for at most timeout. It does not convert the error.
func query[Req, Res any](ctx context.Context, r *Router, nodeID string, timeout time.Duration, req Req,
	method func(nodev1.NodeServiceClient, context.Context, Req, ...grpc.CallOption) (Res, error),
) (res Res, err error) {
	client, err := r.cfg.Peers.Client(nodeID)
	if err != nil {
		return res, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return method(client, ctx, req)
}

// call makes an RPC to another node and converts any error to a *reason.Error. An RPC that never got a connection is
// known not to have been sent.
func call[Req, Res any](ctx context.Context, req Req, method func(context.Context, Req, ...grpc.CallOption) (Res, error)) (Res, error) {
	var p peer.Peer
	res, err := method(ctx, req, grpc.Peer(&p))
	return res, grpcserver.FromStatus(err, p.Addr != nil)
}
