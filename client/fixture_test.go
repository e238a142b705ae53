package client_test

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a two-node cluster in which the first node leads all partitions of topic t.
type fixture struct {
	*client.Client

	cluster *clienttest.Cluster
	nodes   [2]*clienttest.Node
	dial    dialFunc // nil on the real clock
}

type dialFunc = func(ctx context.Context, addr string) (net.Conn, error)

func newFixture(t *testing.T, partitions int32) *fixture {
	t.Helper()
	f := startNodes(t)
	f.connect(t, partitions)
	return f
}

// testVirtual runs a test on a virtual clock. Its nodes cannot be killed, and its own clients must use f.dial.
func testVirtual(t *testing.T, partitions int32, test func(*testing.T, *fixture)) {
	t.Helper()
	f := startNodes(t)
	synctest.Test(t, func(t *testing.T) {
		f.dial = serveInMemory(t, f.nodes[:])
		f.connect(t, partitions)
		test(t, f)
	})
}

func startNodes(t *testing.T) *fixture {
	t.Helper()
	c := clienttest.New()
	f := &fixture{cluster: c, nodes: [2]*clienttest.Node{c.Start(t), c.Start(t)}}
	f.setLegacy(strings.HasPrefix(t.Name(), "TestConsumerOfOlderNodes/"))
	return f
}

func (f *fixture) setLegacy(legacy bool) {
	for _, n := range f.nodes {
		n.Legacy.Store(legacy)
	}
}

// serveInMemory serves the nodes without sockets, because a goroutine that waits for a socket stops the virtual clock.
func serveInMemory(t *testing.T, nodes []*clienttest.Node, options ...func(node int) grpc.ServerOption) dialFunc {
	t.Helper()
	listeners := make(map[string]*bufconn.Listener)
	for i, n := range nodes {
		serverOptions := []grpc.ServerOption{grpc.WaitForHandlers(true)}
		for _, option := range options {
			serverOptions = append(serverOptions, option(i))
		}
		l, server := bufconn.Listen(1<<20), grpc.NewServer(serverOptions...)
		listeners[n.Addr()] = l
		streamhousev1.RegisterStreamHouseServiceServer(server, n)
		streamhousev1.RegisterClusterServiceServer(server, n)
		streamhousev1.RegisterQueueServiceServer(server, n)
		go func() { _ = server.Serve(l) }()
		t.Cleanup(server.Stop)
	}
	return func(ctx context.Context, addr string) (net.Conn, error) { return listeners[addr].DialContext(ctx) }
}

func (f *fixture) connect(t *testing.T, partitions int32) {
	t.Helper()
	f.Client = newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr(), f.nodes[1].Addr()}, Dial: f.dial})
	f.createTopic(t, "t", partitions)
}

// before sets the Before hook on all nodes.
func (f *fixture) before(hook func(string) error) {
	for _, n := range f.nodes {
		n.Before = hook
	}
}

// onMethods wraps a hook so that it runs only for the given methods.
func onMethods(hook func() error, methods ...string) func(string) error {
	return func(method string) error {
		if slices.Contains(methods, method) {
			return hook()
		}
		return nil
	}
}

// onWrite wraps a hook so that it runs only for writes.
func onWrite(hook func() error) func(string) error { return onMethods(hook, "write") }

// failWhile returns a hook that fails while flag is set.
func failWhile(flag *atomic.Bool, failure error) func() error {
	return func() error {
		if flag.Load() {
			return failure
		}
		return nil
	}
}

// failEveryNth returns a hook that fails every nth call.
func failEveryNth(n int32, failure error) func() error {
	var calls atomic.Int32
	return func() error {
		if calls.Add(1)%n == 0 {
			return failure
		}
		return nil
	}
}

func newClient(t *testing.T, cfg client.Config) *client.Client {
	t.Helper()
	c, err := client.New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// createTopic creates a topic through a separate client, so that the fixture's client stays unconnected until the test
// uses it.
func (f *fixture) createTopic(t *testing.T, name string, partitions int32) {
	t.Helper()
	c := newClient(t, client.Config{Addrs: []string{f.nodes[0].Addr()}, Dial: f.dial})
	_, err := client.NewAdmin(c).CreateTopic(t.Context(), name, partitions, nil)
	require.NoError(t, err)
}

func (f *fixture) producer(t *testing.T, cfg client.ProducerConfig) *client.Producer {
	t.Helper()
	p, err := client.NewProducer(f.Client, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.Close(context.Background()) })
	return p
}

// resultRecorder records the results passed to promises.
type resultRecorder struct {
	mu       sync.Mutex
	acked    []string
	failures map[string]error
}

func (s *resultRecorder) promise(r *client.Record, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.acked = append(s.acked, string(r.Value))
		return
	}
	if s.failures == nil {
		s.failures = make(map[string]error)
	}
	s.failures[string(r.Value)] = err
}

// produce writes the values 0 to n-1 to each partition.
func produce(t *testing.T, p *client.Producer, s *resultRecorder, partitions, n int) {
	t.Helper()
	for i := range n {
		for part := range partitions {
			r := &client.Record{Topic: "t", Partition: int32(part), Value: []byte(strconv.Itoa(i))}
			require.NoError(t, p.Produce(t.Context(), r, s.promise))
		}
	}
}

func numbers(n int) []string {
	var out []string
	for i := range n {
		out = append(out, strconv.Itoa(i))
	}
	return out
}

// smallBatches configures batches of about three records.
var smallBatches = client.ProducerConfig{BatchBytes: 200, Linger: -1, Partitioner: client.Manual}

// writeAll writes n records to each partition and checks that every record is stored and acknowledged exactly once. It
// returns the values in the order in which their promises were called.
func (f *fixture) writeAll(t *testing.T, cfg client.ProducerConfig, partitions, n int) []string {
	t.Helper()
	var s resultRecorder
	p := f.producer(t, cfg)
	produce(t, p, &s, partitions, n)
	require.NoError(t, p.Flush(t.Context()))
	require.Zero(t, p.BufferedRecords())
	for p := range partitions {
		require.Equal(t, numbers(n), f.cluster.Values("t", p), "partition %d should have each record once, in order", p)
	}
	require.Len(t, s.acked, partitions*n)
	require.Empty(t, s.failures)
	return s.acked
}
