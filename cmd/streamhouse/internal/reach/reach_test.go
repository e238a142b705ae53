package reach

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/tap"
	"google.golang.org/grpc/test/bufconn"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

func nodeAt(addr string) client.Cluster {
	return client.Cluster{
		Nodes:     []client.Node{{ID: "n1", GRPCAddr: addr, HTTPAddr: addr}},
		Listeners: map[string]map[string]string{"n1": {"kafka/out": addr}},
	}
}

func TestOpenPortMustRespond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		defer wg.Wait()
		results := Checker{Dial: func(context.Context, string) (net.Conn, error) {
			near, far := net.Pipe()
			wg.Go(func() { _, _ = io.Copy(io.Discard, far) })
			return near, nil
		}}.Check(t.Context(), nodeAt("n1.test:1"))
		require.Len(t, results, 3)
		for _, r := range results {
			require.ErrorContains(t, r.Err, "did not respond", r.Listener)
		}
	})
}

func TestAnotherWebServerIsNoNode(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	k, addr := Checker{}, server.Listener.Addr().String()
	require.ErrorContains(t, k.checkHTTP(t.Context(), new(net.Dialer).DialContext, addr), "got status 404")
	require.ErrorContains(t, k.checkGRPC(t.Context(), new(net.Dialer).DialContext, "C", addr), "health check")
}

func TestGRPCAddressMustLeadToItsCluster(t *testing.T) {
	l := bufconn.Listen(1 << 10)
	server := grpc.NewServer(grpc.InTapHandle(func(ctx context.Context, info *tap.Info) (context.Context, error) {
		if slices.Contains(info.Header[streamhousev1.ClusterIDHeader], "D") {
			return ctx, clienttest.Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_WRONG_CLUSTER, "rejected", nil)
		}
		return ctx, nil
	}))
	healthpb.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(l) }()
	defer server.Stop()
	k := Checker{Dial: func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }}
	c := client.Cluster{ID: "C", Nodes: []client.Node{{ID: "n1", GRPCAddr: "n1.test:1"}}}
	require.NoError(t, k.Check(t.Context(), c)[0].Err)
	c.ID = "D"
	require.ErrorContains(t, k.Check(t.Context(), c)[0].Err, "another cluster")
}

func TestKafkaAddressMustLeadToItsNode(t *testing.T) {
	res := &kmsg.MetadataResponse{
		ClusterID: new("C"), ControllerID: 2, Brokers: []kmsg.MetadataResponseBroker{{NodeID: 1, Host: "a", Port: 1}, {NodeID: 2, Host: "::1", Port: 2}},
	}
	require.NoError(t, checkResponder(res, client.Cluster{ID: "C"}, Result{Addr: "[::1]:2"}))
	require.ErrorContains(t, checkResponder(res, client.Cluster{ID: "C"}, Result{Addr: "a:1"}), "which advertises [::1]:2")
	require.ErrorContains(t, checkResponder(res, client.Cluster{ID: "D"}, Result{Addr: "[::1]:2"}), "another cluster")

	c := nodeAt("a:1")
	c.Nodes[0].Alive = true
	require.ErrorContains(t, Checker{}.checkKafka(t.Context(), nil, c, Result{Node: "n2", Listener: "kafka/out", Addr: "a:1"}), "n1 advertises the same")
}

func TestUnfitNodeMayNameAnotherController(t *testing.T) {
	res := &kmsg.MetadataResponse{ClusterID: new("C"), ControllerID: 2, Brokers: []kmsg.MetadataResponseBroker{{NodeID: 2, Host: "b", Port: 2}}}
	c := client.Cluster{ID: "C", Fitness: map[string]client.Fitness{"n1": {State: client.FitnessUnfit}, "n3": {State: client.FitnessWaiting}}}
	require.NoError(t, checkResponder(res, c, Result{Node: "n1", Addr: "a:1"}))
	require.ErrorContains(t, checkResponder(res, c, Result{Node: "n3", Addr: "c:3"}), "another node")
	c.ID = "D"
	require.ErrorContains(t, checkResponder(res, c, Result{Node: "n1", Addr: "a:1"}), "another cluster")
}
