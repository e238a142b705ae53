package kafka

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
)

// pipeFixture runs the server of node n1 for tests on the virtual clock. Its connections are unbuffered, so a write
// blocks until the client reads. Node n1 leads both shards, and node nX is in zone zX.
type pipeFixture struct {
	*brokertest.Cluster
	*Server

	log           *lockedBuffer
	brokerMetrics *prometheus.Registry
	listener      pipeListener
	n3Down        atomic.Bool // whether gossip has lost the node n3
}

const pipeMemoryBytes = 8 << 20

type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l pipeListener) Close() error   { close(l.closed); return nil }
func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func newPipeFixture(t *testing.T) *pipeFixture {
	t.Helper()
	f := &pipeFixture{
		Cluster: brokertest.NewCluster(t, true), log: &lockedBuffer{}, listener: pipeListener{make(chan net.Conn), make(chan struct{})},
		brokerMetrics: prometheus.NewRegistry(),
	}
	f.Shards[1].LeaderID = "n1/r"
	f.Meta.FinishUpgrade(t)
	for _, n := range []string{"1", "2", "3"} {
		id := "n" + n
		f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
			NodeId: id, Incarnation: "i" + id, MetadataReplicaId: id + "/m", RaftAddr: id + ":7000", GrpcAddr: id + ":50051", HttpAddr: id + ":8080",
			GossipAddr: id + ":7946", FeatureLevel: fsm.FeatureLevel, TimeMs: 1, Zone: "z" + n, Listeners: map[string]string{"kafka": id + ":9092"},
		}}})
	}
	b, err := broker.New(broker.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, History: f.History, Metrics: broker.NewMetrics(f.brokerMetrics),
		Auth:  auth.New(auth.Config{Metadata: f.Meta, Clients: clients.New(clients.Config{})}),
		Alive: func(id string) bool { return id != "n3" || !f.n3Down.Load() },
	})
	require.NoError(t, err)
	a, err := admin.New(admin.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, Status: f.Status, Broker: b,
	})
	require.NoError(t, err)
	f.Server, err = NewServer(Config{
		Broker: b, Admin: a, NodeID: "n1", MaxInflightBytes: pipeMemoryBytes, MaxRequestBytes: pipeMemoryBytes / 2, AutoCreatePartitions: 1, Logger: slog.New(slog.NewTextHandler(f.log, nil)),
	})
	require.NoError(t, err)
	serveErr := make(chan error, 1)
	go func() { serveErr <- f.Serve(t.Context(), "kafka", f.listener) }()
	t.Cleanup(func() {
		require.NoError(t, f.Close(time.Second))
		require.NoError(t, <-serveErr)
		require.Zero(t, f.responses.Bytes(), "response memory was not released")
		require.Zero(t, f.requests.Bytes(), "request memory was not released")
	})
	return f
}

// fakeTLSConn reports itself as encrypted. Like a real TLS connection, it is unusable after a write times out.
type fakeTLSConn struct {
	net.Conn

	writeErr error
}

func (c *fakeTLSConn) Caller() auth.Caller { return auth.NewCaller(c.RemoteAddr(), true, nil) }

func (c *fakeTLSConn) Write(b []byte) (int, error) {
	if c.writeErr != nil {
		return 0, c.writeErr
	}
	n, err := c.Conn.Write(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.writeErr = errors.New("write after a timeout")
	}
	return n, err
}

func (f *pipeFixture) connect(t *testing.T, encrypted bool) net.Conn {
	t.Helper()
	client, server := net.Pipe()
	if encrypted {
		server = &fakeTLSConn{Conn: server}
	}
	f.listener.conns <- server
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func (f *pipeFixture) setQuota(t *testing.T, kind access.QuotaKind, perSecond float64) {
	t.Helper()
	root := auth.WithCall(t.Context(), auth.SocketCaller(), auth.Kafka+"AlterClientQuotas")
	require.NoError(t, f.auth.Admin().SetQuotas(root, []access.Quota{{Kind: kind, PerSecond: perSecond}}))
}

// fetchRequest returns a sessionless request that reads the given partitions of a topic from the same offset.
func fetchRequest(topic string, offset int64, partitions ...int32) *kmsg.FetchRequest {
	r := kmsg.NewPtrFetchRequest()
	r.Version, r.SessionEpoch, r.MinBytes, r.MaxBytes = 12, -1, 1, 50<<20
	r.Topics = []kmsg.FetchRequestTopic{{Topic: topic}}
	for _, number := range partitions {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = number, offset, 2<<20
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, p)
	}
	return r
}

// fetchOne sends a request, and returns the first partition of the response.
func fetchOne(t *testing.T, c net.Conn, r *kmsg.FetchRequest) kmsg.FetchResponseTopicPartition {
	t.Helper()
	return roundTrip(t, c, r, &kmsg.FetchResponse{}).Topics[0].Partitions[0]
}

func sendRequest(t *testing.T, c net.Conn, r kmsg.Request) {
	t.Helper()
	_, err := c.Write(encodeRequest(r, 1))
	require.NoError(t, err)
}
