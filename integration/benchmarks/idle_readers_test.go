package benchmarks

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/credentials/insecure"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// measureIdleReaders reports the memory that one node needs for each connection, and for each reader without records.
func measureIdleReaders(b *testing.B, s *system) {
	b.Helper()
	count, n := fullOrShort(2000, 10), s.cluster.Nodes[0]
	topic, _ := s.newTopicWith(b, int32(count))
	liveKiB := func() float64 {
		for range 2 { // The second collection empties the pools.
			require.NoError(b, harness.CheckURL(b.Context(), n.URL("/debug/pprof/heap?gc=1")))
		}
		m := n.MustScrape(b)
		return (m.Sum("go_memstats_heap_alloc_bytes", nil) + m.Sum("go_memstats_stack_inuse_bytes", nil)) / (1 << 10)
	}
	// Everything stays open until the end, so that nothing is freed during a later row.
	measure := func(label string, open func(i int)) {
		before := liveKiB()
		for i := range count {
			open(i)
		}
		checkResult(b, "live memory of a node for each idle "+label, (liveKiB()-before)/float64(count), "KiB", nil)
	}
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	cursors, err := n.ConsumePartitions(ctx)
	require.NoError(b, err)
	measure("cursor of ConsumePartitions", func(i int) {
		cursor := &streamhousev1.Cursor{Id: uint64(i + 1), Topic: topic, Partition: int32(i), Offset: 1} // after the only record
		require.NoError(b, cursors.Send(&streamhousev1.ConsumePartitionsRequest{Open: []*streamhousev1.Cursor{cursor}}))
		res, err := cursors.Recv()
		require.NoError(b, err)
		require.Nil(b, res.GetError())
	})
	measure("ConsumeStream", func(i int) {
		stream, err := n.ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{Topic: topic, Partition: int32(i), Follow: true})
		require.NoError(b, err)
		_, err = stream.Recv()
		require.NoError(b, err)
	})
	measure("gRPC connection", func(int) {
		_, err := harness.Dial(b, n.GRPCAddr, insecure.NewCredentials()).Consume(ctx, &streamhousev1.ConsumeRequest{Topic: topic})
		require.NoError(b, err)
	})
	measure("Kafka connection", func(int) {
		_, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, kafkaClient(b, s.addrs[:1]).SeedBrokers()[0])
		require.NoError(b, err)
	})
}
