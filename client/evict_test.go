package client

import (
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/test/bufconn"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// withTopics runs a test on a virtual clock, against one node whose topics are named 0, 1 and so on.
func withTopics(t *testing.T, topics int, test func(*testing.T, *Client, *clienttest.Cluster)) {
	t.Helper()
	cluster := clienttest.New()
	node := cluster.Start(t)
	synctest.Test(t, func(t *testing.T) {
		l, server := bufconn.Listen(1<<20), grpc.NewServer(grpc.WaitForHandlers(true))
		streamhousev1.RegisterStreamHouseServiceServer(server, node)
		go func() { _ = server.Serve(l) }()
		defer server.Stop()
		c, err := New(Config{
			Addrs: []string{"first:1", "second:1"}, Dial: func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) },
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()
		for i := range topics {
			_, err := NewAdmin(c).CreateTopic(t.Context(), strconv.Itoa(i), 1, nil)
			require.NoError(t, err)
		}
		test(t, c, cluster)
	})
}

func TestClientForgetsFormerNodes(t *testing.T) {
	withTopics(t, 2, func(t *testing.T, c *Client, _ *clienttest.Cluster) {
		t.Helper()
		_, err := c.refresh(t.Context(), "1")
		require.NoError(t, err)
		c.recordAddrs([]*streamhousev1.NodeAddress{{NodeId: "n9", GrpcAddr: "former:1"}})
		c.recordFailure(c.connOrder[0], &Error{NotSent: true}) // It connects to all known nodes, and switches to the second.
		former := c.conns["former:1"]
		for range 3 {
			require.NotEqual(t, connectivity.Shutdown, former.grpc.GetState())
			<-time.After(evictionInterval)
			_, err := c.refresh(t.Context(), "0")
			require.NoError(t, err)
		}
		require.Equal(t, connectivity.Shutdown, former.grpc.GetState())
		require.ElementsMatch(t, []string{"first:1", "second:1", c.addrs["n1"]}, slices.Collect(maps.Keys(c.conns)))
		require.Len(t, c.connOrder, 3)
		require.Equal(t, "second:1", c.connOrder[c.current].addr)
		require.Len(t, c.topics, 2, "a few topics stay cached even if they are unused")
	})
}

func TestUnusedTopicsAreEvictedAndCanBeUsedAgain(t *testing.T) {
	const topics = keptTopics + 3
	withTopics(t, topics, func(t *testing.T, c *Client, cluster *clienttest.Cluster) {
		t.Helper()
		p, err := NewProducer(c, ProducerConfig{})
		require.NoError(t, err)
		defer func() { require.NoError(t, p.Close(t.Context())) }()
		write := func(topic int, value string) {
			require.NoError(t, p.ProduceSync(t.Context(), &Record{Topic: strconv.Itoa(topic), Value: []byte(value)}))
			synctest.Wait()
		}
		for i := range topics - 1 {
			write(i, "a")
		}
		<-time.After(2 * evictionInterval)
		write(1, "b")

		// A new topic causes the eviction. The ID that another partition renews next must not become that of new partitions.
		meta, err := c.topic(t.Context(), strconv.Itoa(topics-1))
		require.NoError(t, err)
		p.mu.Lock()
		p.topicLocked(meta)
		p.topics["1"].queues[0].needsNewEpoch = true
		p.mu.Unlock()
		write(1, "c")
		require.Len(t, p.topics, 3)
		require.Len(t, c.topics, 2)

		write(0, "b")
		require.Equal(t, []string{"a", "b"}, cluster.Values("0", 0))
		require.Equal(t, []string{"a", "b", "c"}, cluster.Values("1", 0))
		require.Same(t, c.metrics.produced.of("0"), c.metrics.produced.of("1"), "without a registerer, topics have no series")
	})
}
