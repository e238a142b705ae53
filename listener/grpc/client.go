package grpc

import (
	"context"

	"google.golang.org/grpc/tap"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/internal/clients"
)

// withCall returns the context of a new RPC, with its caller and its client.
func withCall(ctx context.Context, caller auth.Caller, info *tap.Info) context.Context {
	ctx = auth.WithCall(ctx, caller, info.FullMethodName)
	id, userAgent := firstHeader(info, streamhousev1.ClientIDHeader), firstHeader(info, "user-agent")
	auth.SetClientHeaders(ctx, inflight.Cache(ctx), clients.GRPC, id, userAgent)
	return ctx
}

func firstHeader(info *tap.Info, name string) string {
	if values := info.Header[name]; len(values) > 0 {
		return values[0]
	}
	return ""
}

// count counts an RPC whose admission has ended with err. A connection belongs to the client of its first RPC that has
// one, because only an RPC has credentials and headers.
func (a *admission) count(ctx context.Context, err error) {
	if a.auth.CountRequest(ctx, err) {
		row := auth.ClientRow(ctx)
		inflight.OncePerConn(ctx, func() (onClose func()) {
			row.CountConnection()
			row.Attach()
			return row.Detach
		})
	}
}

// noteNames lists the topic of an RPC for its client, and a group in which it has read, committed or sent a heartbeat.
func noteNames(ctx context.Context, method string, req any) {
	auth.NameTopic(ctx, grpcserver.TopicOf(req))
	if isConsumer(method) || method == streamhousev1.StreamHouseService_GroupHeartbeat_FullMethodName {
		auth.ClientRow(ctx).UseGroup(grpcserver.GroupOf(req))
	}
}
