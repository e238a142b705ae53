package client

import (
	"context"
	"runtime/debug"
	"strings"
	"sync"

	"google.golang.org/grpc/metadata"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

const modulePath = "github.com/streamhouse/streamhouse"

// userAgent returns the name of this library, with its version if the program was built with one.
var userAgent = sync.OnceValue(func() string {
	const name = "streamhouse-go"
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
			if version, ok := strings.CutPrefix(m.Version, "v"); ok && m.Path == modulePath {
				return name + "/" + version
			}
		}
	}
	return name
})

// withHeaders returns a context whose RPCs name the client and the cluster that it expects.
func (n *conn) withHeaders(ctx context.Context) context.Context {
	if n.clientID != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, streamhousev1.ClientIDHeader, n.clientID)
	}
	return n.cluster.attach(ctx)
}
