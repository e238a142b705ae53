package client_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
)

// The client knows only the address of the first node, which becomes sick and loses its leadership. The nodes have no
// streams, so the client learns that from its requests.
func TestClientLeavesSickOlderNode(t *testing.T) {
	for name, fault := range map[string]func(context.Context) error{
		"unfit": func(ctx context.Context) error {
			return grpc.SetTrailer(ctx, metadata.Pairs(streamhousev1.UnfitTrailer, "true"))
		},
		"unresponsive": func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		t.Run(name, func(t *testing.T) {
			f := startNodes(t)
			f.setLegacy(true)
			synctest.Test(t, func(t *testing.T) {
				var sick atomic.Bool
				var requests [2]atomic.Int32
				f.dial = serveInMemory(t, f.nodes[:], func(node int) grpc.ServerOption {
					return grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
						if requests[node].Add(1); node == 0 && sick.Load() {
							if err := fault(ctx); err != nil {
								return nil, err
							}
						}
						return handler(ctx, req)
					})
				})
				f.Client = newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, Dial: f.dial})
				f.createTopic(t, "t", 1)
				r := f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}, FetchMaxWait: time.Second})
				requireIdle(t, r, time.Second)
				f.cluster.Lead("t", 0, 1)
				sick.Store(true)
				requireIdle(t, r, 3*time.Second)

				requests[0].Store(0)
				requests[1].Store(0)
				requireIdle(t, r, time.Second)
				require.Greater(t, requests[1].Load(), int32(10), "the consumer fetches from the new leader")
				_, err := client.NewAdmin(f.Client).ListTopics(t.Context())
				require.NoError(t, err)
				require.Zero(t, requests[0].Load())
			})
		})
	}
}

func TestClientStaysWithSickNodeIfOthersAreUnreachable(t *testing.T) {
	f := startNodes(t)
	synctest.Test(t, func(t *testing.T) {
		f.dial = serveInMemory(t, f.nodes[:], func(int) grpc.ServerOption {
			return grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
				if err := grpc.SetTrailer(ctx, metadata.Pairs(streamhousev1.UnfitTrailer, "true")); err != nil {
					return nil, err
				}
				return handler(ctx, req)
			})
		})
		f.Client = newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			if addr != f.nodes[0].Addr() {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return f.dial(ctx, addr)
		}})
		f.createTopic(t, "t", 1)
		start := time.Now()
		requireIdle(t, f.consumer(t, client.ConsumerConfig{Topics: []string{"t"}}), time.Second) // discovers the other node
		for range 10 {
			_, err := client.NewAdmin(f.Client).ListTopics(t.Context())
			require.NoError(t, err)
		}
		require.Less(t, time.Since(start), 2*time.Second)
	})
}
