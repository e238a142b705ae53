package grpc

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/streamhouse/streamhouse/admin"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// unreadBytes is how much of a response a client buffers before the application reads it. It is fixed, because gRPC
// would otherwise grow the window on a fast connection.
const unreadBytes = 64 << 10

// listen serves on an in-memory listener and returns a connection to it.
func listen(t *testing.T, s *grpc.Server, wrap func(net.Listener) net.Listener) *grpc.ClientConn {
	t.Helper()
	l := bufconn.Listen(1 << 20)
	done := make(chan error, 1)
	wrapped := wrap(l)
	go func() { done <- s.Serve(wrapped) }()
	conn, err := grpc.NewClient("passthrough:///mem", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(unreadBytes),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = conn.Close()
		s.Stop()
		if err := <-done; err != nil { // A test that never uses the server can finish before it has started.
			require.ErrorIs(t, err, grpc.ErrServerStopped)
		}
	})
	return conn
}

func unwrapped(l net.Listener) net.Listener { return l }

// cluster consists of node n2, which leads the shards, and node n1, which has no replicas. Clients call n1, which
// forwards to n2 over gRPC.
type cluster struct {
	meta   *brokertest.Metadata
	shard  *brokertest.Shard
	node   nodev1.NodeServiceClient // connected to n2
	client streamhousev1.StreamHouseServiceClient
	admin  streamhousev1.ClusterServiceClient
	conn   *grpc.ClientConn
	socket *bufconn.Listener // accepts further connections to n1
	broker *broker.Broker
	server *Server
	reg    *prometheus.Registry

	setFaults func(nodeID string, faults ...fitness.Cause)
}

// singlePeer reaches every node through the same connection.
type singlePeer struct{ client nodev1.NodeServiceClient }

func (w singlePeer) Client(string) (nodev1.NodeServiceClient, error) { return w.client, nil }

func newCluster(t *testing.T, cfg Config) *cluster {
	t.Helper()
	f := brokertest.NewCluster(t, false)
	f.Meta.CreateTopic(t, "t", 1, nil)
	for _, s := range f.Shards {
		s.LeaderID = "n2/r"
	}
	c := &cluster{meta: f.Meta, shard: f.Shards[0], setFaults: f.SetFaults, reg: prometheus.NewPedanticRegistry()}
	ns, err := routing.NewServer(f.Peers["n2"].ServerConfig())
	require.NoError(t, err)
	nodeGRPC := grpc.NewServer(ns.Options()...)
	ns.Register(nodeGRPC)
	c.node = nodev1.NewNodeServiceClient(listen(t, nodeGRPC, unwrapped))
	t.Cleanup(ns.EndPolls)

	router, err := routing.New(routing.Config{NodeID: "n1", View: f.Meta.View, Replicas: f.Local, Peers: singlePeer{c.node}, Fitness: f.Fitness})
	require.NoError(t, err)
	c.broker, err = broker.New(broker.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: router, History: f.History,
		Auth:    auth.New(auth.Config{Metadata: f.Meta, Clients: clients.New(clients.Config{})}),
		Metrics: broker.NewMetrics(c.reg), TracerProvider: cfg.TracerProvider,
	})
	require.NoError(t, err)
	a, err := admin.New(admin.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: router, Status: f.Status, Broker: c.broker,
	})
	require.NoError(t, err)
	f.ServeQueues(a.QueueService())
	cfg.Broker, cfg.Admin = c.broker, a
	s, err := NewServer(cfg)
	require.NoError(t, err)
	c.server = s
	grpcServer := grpc.NewServer(s.Options()...)
	s.Register(grpcServer)
	c.conn = listen(t, grpcServer, func(l net.Listener) net.Listener {
		c.socket = l.(*bufconn.Listener)
		return s.Listener(l)
	})
	t.Cleanup(c.broker.Reader().EndPolls)
	c.client, c.admin = streamhousev1.NewStreamHouseServiceClient(c.conn), streamhousev1.NewClusterServiceClient(c.conn)
	return c
}

// counterValue returns the value of a counter, or -1 if it has no such series. The label values must be sorted by label
// name.
func (c *cluster) counterValue(t *testing.T, name string, labels ...string) float64 {
	t.Helper()
	families, err := c.reg.Gather()
	require.NoError(t, err)
	for _, f := range families {
		if f.GetName() != name {
			continue
		}
	metrics:
		for _, m := range f.GetMetric() {
			for i, l := range m.GetLabel() {
				if l.GetValue() != labels[i] {
					continue metrics
				}
			}
			return m.GetCounter().GetValue()
		}
	}
	return -1
}

// awaitCounter waits for a counter to reach a value. The wait is needed because gRPC sends its own rejections before
// the method handler returns and counts them.
func (c *cluster) awaitCounter(t *testing.T, want float64, name string, labels ...string) {
	t.Helper()
	require.Eventually(t, func() bool { return c.counterValue(t, name, labels...) >= want }, time.Minute, time.Millisecond)
	require.InDelta(t, want, c.counterValue(t, name, labels...), 0)
}
