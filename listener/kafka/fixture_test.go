package kafka

import (
	"bytes"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture runs the server of node n1 in a cluster of three nodes and two shards. The cluster starts with one topic,
// named "pad".
type fixture struct {
	*brokertest.Cluster
	*Server
	addr     string
	log      *lockedBuffer
	deadNode string // the id of a node that gossip reports as down; set it before the first request
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer // guarded by mu
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// orderedListener lets a test change the fixture between two requests without a false data race report. The race
// detector sees a happens-before edge from a write system call to the read of its bytes, but it sees none for writev.
type orderedListener struct{ net.Listener }

func (l orderedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return orderedConn{c.(*net.TCPConn)}, nil
}

type orderedConn struct{ *net.TCPConn }

func (c orderedConn) WriteBuffers(b *net.Buffers) (int64, error) {
	return b.WriteTo(struct{ io.Writer }{c.TCPConn})
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{Cluster: brokertest.NewCluster(t, true), log: &lockedBuffer{}}
	b, err := broker.New(broker.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, History: f.History,
		Auth:  auth.New(auth.Config{Metadata: f.Meta, Clients: clients.New(clients.Config{})}),
		Alive: func(nodeID string) bool { return nodeID != f.deadNode },
	})
	require.NoError(t, err)
	a, err := admin.New(admin.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, Status: f.Status, Broker: b,
	})
	require.NoError(t, err)
	f.Server, err = NewServer(Config{Broker: b, Admin: a, NodeID: "n1", MaxRequestBytes: 1 << 20, AutoCreatePartitions: 1, Logger: slog.New(slog.NewTextHandler(f.log, nil))})
	require.NoError(t, err)
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	f.addr = l.Addr().String()
	serveErr := make(chan error, 1)
	go func() { serveErr <- f.Serve(t.Context(), "kafka", orderedListener{l}) }()
	t.Cleanup(func() {
		require.NoError(t, f.Close(time.Second))
		require.NoError(t, <-serveErr)
	})
	return f
}

func (f *fixture) dial(t *testing.T) net.Conn {
	t.Helper()
	c, err := net.DialTimeout("tcp", f.addr, 5*time.Second)
	require.NoError(t, err)
	require.NoError(t, c.SetDeadline(time.Now().Add(time.Minute)))
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func encodeRequest(req kmsg.Request, correlation int32) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("c")).AppendRequest(nil, req, correlation)
}

// readResponse reads the next response into res.
func readResponse[R kmsg.Response](t *testing.T, c net.Conn, correlation int32, res R) R {
	t.Helper()
	head := make([]byte, 8)
	_, err := io.ReadFull(c, head)
	require.NoError(t, err)
	require.Equal(t, uint32(correlation), binary.BigEndian.Uint32(head[4:]))
	body := make([]byte, binary.BigEndian.Uint32(head)-4)
	_, err = io.ReadFull(c, body)
	require.NoError(t, err)
	if res.IsFlexible() && kmsg.Key(res.Key()) != kmsg.ApiVersions {
		body = body[1:]
	}
	require.NoError(t, res.ReadFrom(body))
	return res
}

// roundTrip sends a request and returns its response.
func roundTrip[R kmsg.Response](t *testing.T, c net.Conn, req kmsg.Request, res R) R {
	t.Helper()
	_, err := c.Write(encodeRequest(req, 1))
	require.NoError(t, err)
	res.SetVersion(req.GetVersion())
	return readResponse(t, c, 1, res)
}

func produceRequest(values ...string) *kmsg.ProduceRequest {
	r := kmsg.NewPtrProduceRequest()
	r.Version, r.Acks, r.TimeoutMillis = 9, -1, 30_000
	t := kmsg.NewProduceRequestTopic()
	t.Topic = "t"
	for i, v := range values {
		b := record.NewBuilder(record.BuilderConfig{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
		b.Append(record.Record{Value: []byte(v), TimestampMs: 1})
		data, _ := b.Build()
		p := kmsg.NewProduceRequestTopicPartition()
		p.Partition, p.Records = int32(i), data
		t.Partitions = append(t.Partitions, p)
	}
	r.Topics = append(r.Topics, t)
	return r
}
