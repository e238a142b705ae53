package client_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/tap"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

func TestProducerContinuesWithTheNodesOfItsCluster(t *testing.T) {
	f := startNodes(t)
	synctest.Test(t, func(t *testing.T) {
		var writes [2]atomic.Int32
		for i, n := range f.nodes {
			n.Before = onWrite(func() error { writes[i].Add(1); return nil })
		}
		f.dial = serveInMemory(t, f.nodes[:], func(node int) grpc.ServerOption {
			return grpc.InTapHandle(func(ctx context.Context, info *tap.Info) (context.Context, error) {
				if node == 0 && slices.Contains(info.Header[streamhousev1.ClusterIDHeader], "PROD") {
					return ctx, clienttest.Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_WRONG_CLUSTER, "rejected", nil)
				}
				return ctx, nil
			})
		})
		f.createTopic(t, "t", 2)
		f.Client = newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr(), f.nodes[1].Addr()}, Dial: f.dial, ClusterID: "PROD"})
		f.writeAll(t, smallBatches, 2, 20)
		require.Zero(t, writes[0].Load(), "the metadata names the foreign node's address as that of the leader")
	})
}

// The first requests name no cluster, so concurrent ones can reach two if the configured addresses are mixed.
func TestLateResponseOfAnotherClusterIsDiscarded(t *testing.T) {
	f := startNodes(t)
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		release := make(chan struct{})
		f.dial = serveInMemory(t, f.nodes[:], func(int) grpc.ServerOption {
			return grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
				id := "PROD"
				if requests.Add(1) == 1 {
					id = "STAGING"
					<-release
				}
				if err := grpc.SetTrailer(ctx, metadata.Pairs(streamhousev1.ClusterIDHeader, id)); err != nil {
					return nil, err
				}
				return handler(ctx, req)
			})
		})
		admin, late := client.NewAdmin(newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, Dial: f.dial})), make(chan error)
		go func() {
			_, err := admin.CreateTopic(t.Context(), "t", 1, nil)
			late <- err
		}()
		synctest.Wait()
		_, err := admin.ListTopics(t.Context())
		require.NoError(t, err)
		close(release)
		var e *client.Error
		require.ErrorAs(t, <-late, &e)
		require.Contains(t, e.Message, "is not a node of cluster PROD")
		require.False(t, e.NotSent)
	})
}

func TestClusterIDMustFitInAHeader(t *testing.T) {
	_, err := client.New(client.Config{ClusterID: "a\nb"})
	require.ErrorContains(t, err, "ClusterID")
}
