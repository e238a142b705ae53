package client_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
)

// observedFixture is a fixture on a virtual clock that shows what its client sends, and can freeze a node.
type observedFixture struct {
	*fixture

	registry *prometheus.Registry
	observed [2]observedNode
}

type observedNode struct {
	frozen        atomic.Bool // the node sends nothing more
	streamsFrozen atomic.Bool // like frozen, but unary requests succeed
	unfitTrailer  atomic.Bool // unary responses report that the node is unfit
	// streamErr, if not nil, ends a stream at its next response.
	streamErr atomic.Pointer[error]
	// reject, if not nil, runs before each unary request. Set it before the consumer starts.
	reject func(req any) error

	mu       sync.Mutex
	rpcs     map[string]int // by the name of the method
	requests []*streamhousev1.ConsumePartitionsRequest
}

// testObserved runs a test whose client knows only the address of the first node.
func testObserved(t *testing.T, partitions int32, test func(*testing.T, *observedFixture)) {
	t.Helper()
	f := &observedFixture{fixture: startNodes(t), registry: prometheus.NewRegistry()}
	synctest.Test(t, func(t *testing.T) {
		f.dial = serveInMemory(t, f.nodes[:],
			func(node int) grpc.ServerOption { return grpc.UnaryInterceptor(f.observed[node].unary) },
			func(node int) grpc.ServerOption { return grpc.StreamInterceptor(f.observed[node].stream) })
		f.Client = newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, Dial: f.dial, Registerer: f.registry})
		f.createTopic(t, "t", partitions)
		test(t, f)
	})
}

func (n *observedNode) count(method string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.rpcs == nil {
		n.rpcs = make(map[string]int)
	}
	n.rpcs[method[strings.LastIndex(method, "/")+1:]]++
}

// take returns the RPCs and the requests of ConsumePartitions since its last call.
func (n *observedNode) take() (rpcs map[string]int, requests []*streamhousev1.ConsumePartitionsRequest) {
	n.mu.Lock()
	defer n.mu.Unlock()
	rpcs, requests, n.rpcs, n.requests = n.rpcs, n.requests, nil, nil
	return rpcs, requests
}

func (n *observedNode) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if n.count(info.FullMethod); n.frozen.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if n.unfitTrailer.Load() {
		if err := grpc.SetTrailer(ctx, metadata.Pairs(streamhousev1.UnfitTrailer, "true")); err != nil {
			return nil, err
		}
	}
	if n.reject != nil {
		if err := n.reject(req); err != nil {
			return nil, err
		}
	}
	return handler(ctx, req)
}

func (n *observedNode) stream(server any, s grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	n.count(info.FullMethod)
	return handler(server, observedStream{s, n})
}

type observedStream struct {
	grpc.ServerStream

	node *observedNode
}

func (s observedStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if req, ok := m.(*streamhousev1.ConsumePartitionsRequest); ok && err == nil {
		s.node.mu.Lock()
		defer s.node.mu.Unlock()
		s.node.requests = append(s.node.requests, proto.CloneOf(req))
	}
	return err
}

func (s observedStream) SendMsg(m any) error {
	if s.node.frozen.Load() || s.node.streamsFrozen.Load() {
		<-s.Context().Done()
	}
	if err := s.node.streamErr.Swap(nil); err != nil {
		return *err
	}
	return s.ServerStream.SendMsg(m)
}

// metric returns the value of one of the client's counters or gauges.
func (f *observedFixture) metric(t *testing.T, name string) int {
	t.Helper()
	families, err := f.registry.Gather()
	require.NoError(t, err)
	m := families[slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == "streamhouse_client_"+name })].GetMetric()[0]
	return int(m.GetCounter().GetValue() + m.GetGauge().GetValue())
}

// write stores records through the second node, with a client that has no effect on the fixture's.
func (f *observedFixture) write(t *testing.T, partition int32, values ...[]byte) {
	t.Helper()
	c := newClient(t, client.Config{Dial: func(ctx context.Context, _ string) (net.Conn, error) { return f.dial(ctx, f.nodes[1].Addr()) }})
	p, err := client.NewProducer(c, client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(t, err)
	for _, value := range values {
		require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t", Partition: partition, Value: value}, nil))
	}
	require.NoError(t, p.Close(t.Context()))
}
