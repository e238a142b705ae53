package integration_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	slowClients = 20
	// slowClientDuration is how long the slow clients stay connected.
	slowClientDuration = 3 * time.Second
	// slowClientLimitMiB limits the additional memory that the slow clients may use on a node. It allows 16 MiB for
	// requests or responses, plus one flow control window per stream. The sum is doubled to allow for garbage
	// collection.
	slowClientLimitMiB = 2 * (16 + 2*slowClients)
)

// Clients that stall in the middle of a request, or never read their responses, use a limited amount of a node's
// memory.
func TestSlowClientsUseBoundedMemory(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{
		Nodes: 1, Flags: map[string]string{"max-inflight-bytes": "16MiB", "max-request-bytes": "8MiB", "max-record-bytes": "4MiB"},
	})
	n := c.Nodes[0]
	c.CreateTopic("t", 1, nil)
	value := make([]byte, 4<<20-100)
	for range 8 {
		_, err := n.Produce(t.Context(), &streamhousev1.ProduceRequest{Topic: "t", Record: &streamhousev1.Record{Value: value}})
		require.NoError(t, err)
	}

	t.Run("incomplete requests", func(t *testing.T) {
		growthMiB := memoryGrowthMiB(t, n, func(ctx context.Context) {
			conn := dialStalling(t, n.GRPCAddr, 14<<20)
			_, err := streamhousev1.NewStreamHouseServiceClient(conn).ProduceBatch(ctx, &streamhousev1.ProduceBatchRequest{
				Topic: "t", Records: []*streamhousev1.Record{{Value: make([]byte, 15<<20)}},
			})
			require.Error(t, err)
		})
		require.Less(t, growthMiB, slowClientLimitMiB, "memory growth in MiB")
	})
	t.Run("unread responses", func(t *testing.T) {
		growthMiB := memoryGrowthMiB(t, n, func(ctx context.Context) {
			s, err := harness.Dial(t, n.GRPCAddr, c.Credentials()).ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{Topic: "t", MaxBytes: 8 << 20})
			require.NoError(t, err)
			<-s.Context().Done()
		})
		require.Less(t, growthMiB, slowClientLimitMiB, "memory growth in MiB")
	})
	t.Run("unread cursors", func(t *testing.T) {
		growthMiB := memoryGrowthMiB(t, n, func(ctx context.Context) {
			s, err := harness.Dial(t, n.GRPCAddr, c.Credentials()).ConsumePartitions(ctx)
			require.NoError(t, err)
			// The node may have rejected the stream already.
			_ = s.Send(&streamhousev1.ConsumePartitionsRequest{Open: []*streamhousev1.Cursor{{Id: 1, Topic: "t", MaxBytes: 8 << 20}}})
			<-ctx.Done()
		})
		require.Less(t, growthMiB, slowClientLimitMiB, "memory growth in MiB")
	})
	_, err := n.Produce(t.Context(), &streamhousev1.ProduceRequest{Topic: "t", Record: &streamhousev1.Record{Value: value}})
	require.NoError(t, err)
}

// memoryGrowthMiB returns the peak growth of a node's resident memory while slow clients are connected.
func memoryGrowthMiB(t *testing.T, n *harness.Node, client func(context.Context)) int {
	t.Helper()
	resident := func() int { return int(n.MustScrape(t).Sum("process_resident_memory_bytes", nil)) >> 20 }
	before := resident()
	ctx, cancel := context.WithTimeout(t.Context(), slowClientDuration)
	defer cancel()
	var wg sync.WaitGroup
	for range slowClients {
		wg.Go(func() { client(ctx) })
	}
	peak := before
	repeatEvery(ctx, 100*time.Millisecond, func(int) { peak = max(peak, resident()) })
	wg.Wait()
	t.Logf("%d MiB before, %d MiB with %d slow clients", before, peak, slowClients)
	return peak - before
}

// dialStalling returns a connection that stalls permanently after it has sent the given number of bytes.
func dialStalling(t *testing.T, addr string, bytes int) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(credentials.NewTLS(harness.ClientTLS())),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
			return &stallingConn{Conn: c, bytesLeft: bytes, closed: make(chan struct{})}, err
		}))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

type stallingConn struct {
	net.Conn

	bytesLeft int // until the connection stalls
	once      sync.Once
	closed    chan struct{}
}

// Write implements net.Conn.
func (c *stallingConn) Write(b []byte) (int, error) {
	if len(b) > c.bytesLeft {
		<-c.closed
		return 0, net.ErrClosed
	}
	c.bytesLeft -= len(b)
	return c.Conn.Write(b)
}

// Close implements net.Conn.
func (c *stallingConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
