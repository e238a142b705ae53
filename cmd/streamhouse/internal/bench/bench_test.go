package bench_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/bench"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func startCluster(t *testing.T, partitions int32) (*clienttest.Cluster, *clienttest.Node, bench.Dial) {
	t.Helper()
	cluster := clienttest.New()
	node := cluster.Start(t)
	dial := func() (*client.Client, error) { return client.New(client.Config{Addrs: []string{node.Addr()}}) }
	c, err := dial()
	require.NoError(t, err)
	_, err = client.NewAdmin(c).CreateTopic(t.Context(), "t", partitions, nil)
	require.NoError(t, err)
	require.NoError(t, c.Close())
	return cluster, node, dial
}

func TestProduceAndConsume(t *testing.T) {
	const written = 6000 // more than one Poll can return, because a consumer counts its last Poll in full
	cluster, _, dial := startCluster(t, 3)
	m := bench.NewMeter()
	load := bench.Load{Topic: "t", Records: written, RecordBytes: 100, Clients: 2}
	load.Producer.Compression = client.CompressionZstd
	elapsed, err := bench.Produce(t.Context(), dial, load, m)
	require.NoError(t, err)
	r := m.Result("produce", elapsed)
	require.EqualValues(t, written, r.Records)
	require.EqualValues(t, 100*written, r.Bytes)
	require.Positive(t, r.P50)
	require.LessOrEqual(t, r.P50, r.P99)
	require.LessOrEqual(t, r.P99, r.Max)
	total := 0
	for p := range 3 {
		total += len(cluster.Values("t", p))
	}
	require.Equal(t, written, total)

	m = bench.NewMeter()
	_, err = bench.Consume(t.Context(), dial, bench.Load{Topic: "t", Clients: 8}, m)
	require.NoError(t, err)
	records, bytes := m.Totals()
	require.EqualValues(t, written, records)
	require.EqualValues(t, 100*written, bytes)

	m = bench.NewMeter()
	_, err = bench.Consume(t.Context(), dial, bench.Load{Topic: "t", Records: 10, Clients: 1}, m)
	require.NoError(t, err)
	records, _ = m.Totals()
	require.GreaterOrEqual(t, records, int64(10))
	require.Less(t, records, int64(written))
}

// The benchmark stops at the end offset, even if compaction removes the record before it.
func TestConsumeEndsInsideGap(t *testing.T) {
	cluster, node, dial := startCluster(t, 1)
	c, err := dial()
	require.NoError(t, err)
	p, err := client.NewProducer(c, client.ProducerConfig{})
	require.NoError(t, err)
	write := func(key string) error {
		return p.ProduceSync(t.Context(), &client.Record{Topic: "t", Key: []byte(key)})
	}
	overwrite := sync.OnceValue(func() error {
		defer cluster.Compact("t", 0)
		return write("b")
	})
	node.Before = func(method string) error {
		if method == "Consume" {
			return overwrite()
		}
		return nil
	}
	require.NoError(t, errors.Join(write("a"), write("b")))
	m := bench.NewMeter()
	_, err = bench.Consume(t.Context(), dial, bench.Load{Topic: "t", Clients: 1}, m)
	require.NoError(t, errors.Join(err, p.Close(t.Context()), c.Close()))
	records, _ := m.Totals()
	require.EqualValues(t, 1, records)
}

func TestConsumeFailsIfRecordsStopArriving(t *testing.T) {
	_, node, dial := startCluster(t, 1)
	_, err := bench.Produce(t.Context(), dial, bench.Load{Topic: "t", Records: 1, Clients: 1}, bench.NewMeter())
	require.NoError(t, err)
	node.Before = func(method string) error {
		if strings.HasPrefix(method, "Consume") {
			return clienttest.Error(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_NO_LEADER, "no leader", nil)
		}
		return nil
	}
	for _, load := range []bench.Load{{Timeout: 100 * time.Millisecond}, {Duration: 3 * time.Second}} {
		load.Topic, load.Clients = "t", 1
		_, err = bench.Consume(t.Context(), dial, load, bench.NewMeter())
		require.ErrorContains(t, err, "more records exist, but none arrived")
	}
}

func TestRateAndDuration(t *testing.T) {
	_, _, dial := startCluster(t, 1)
	m := bench.NewMeter()
	elapsed, err := bench.Produce(t.Context(), dial, bench.Load{Topic: "t", Duration: 2 * time.Second, Rate: 100, RecordBytes: 1, Clients: 3}, m)
	require.NoError(t, err)
	require.GreaterOrEqual(t, elapsed, 1900*time.Millisecond)
	records, _ := m.Totals()
	require.Positive(t, records)
	require.LessOrEqual(t, records, int64(elapsed/(10*time.Millisecond))+1, "the rate must not be exceeded after a stall")
}

func TestEndToEnd(t *testing.T) {
	_, _, dial := startCluster(t, 2)
	for range 2 { // the second run must not count the records of the first
		produceMeter, consumeMeter := bench.NewMeter(), bench.NewMeter()
		_, err := bench.EndToEnd(t.Context(), dial, bench.Load{Topic: "t", Records: 200, Rate: 2000, RecordBytes: 32, Clients: 1}, produceMeter, consumeMeter)
		require.NoError(t, err)
		records, _ := consumeMeter.Totals()
		require.EqualValues(t, 200, records)
	}
}

func TestFailures(t *testing.T) {
	_, node, dial := startCluster(t, 1)
	_, err := bench.Consume(t.Context(), dial, bench.Load{Topic: "u", Clients: 1}, bench.NewMeter())
	require.ErrorIs(t, err, client.ErrTopicNotFound)
	node.Before = func(method string) error {
		if method == "write" {
			return clienttest.StreamError(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_RECORD_TOO_LARGE, "too large")
		}
		return nil
	}
	load := bench.Load{Topic: "t", Duration: time.Minute, RecordBytes: 32, Clients: 1}
	_, err = bench.Produce(t.Context(), dial, load, bench.NewMeter())
	require.ErrorIs(t, err, client.ErrRecordTooLarge)
	_, err = bench.EndToEnd(t.Context(), dial, load, bench.NewMeter(), bench.NewMeter())
	require.ErrorIs(t, err, client.ErrRecordTooLarge)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = bench.Produce(ctx, dial, load, bench.NewMeter())
	require.NoError(t, err, "there was nothing to flush")
}
