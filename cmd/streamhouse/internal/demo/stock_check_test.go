package demo

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/streamhouse/streamhouse/client"
)

// Each node judges only its own connections.
func TestStockCheckExceedsTheThresholdOfOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, server := bufconn.Listen(1<<16), grpc.NewServer()
		go func() { _ = server.Serve(l) }() // returns after Stop
		defer server.Stop()
		var connections atomic.Int32
		w := &Workload{cfg: client.Config{
			Addrs: []string{"n1.test:1", "n2.test:1", "n3.test:1"},
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				if addr == "n1.test:1" {
					connections.Add(1)
				}
				return l.DialContext(ctx)
			},
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, w.runStockCheck(ctx))
		require.InDelta(t, 480, connections.Load(), 1)
	})
}
