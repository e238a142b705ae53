package benchmarks

import (
	"context"
	"errors"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// clientBatchRecords is the number of 1 KiB records that fit into the client's default batch size. The raw batches in
// these benchmarks have the same size.
const clientBatchRecords = 240

// produceFor writes 1 KiB records through the client for the given duration. It returns the number of acknowledged
// records and the elapsed time.
func produceFor(b *testing.B, p *client.Producer, duration time.Duration) (int64, time.Duration) {
	b.Helper()
	var acked atomic.Int64
	callback := func(_ *client.Record, err error) {
		if err != nil {
			b.Error(err)
			return
		}
		acked.Add(1)
	}
	value := incompressibleValue()
	start := time.Now()
	for time.Since(start) < duration {
		for range clientBatchRecords {
			if err := p.Produce(b.Context(), &client.Record{Topic: topicName, Value: value}, callback); err != nil {
				b.Fatal(err)
			}
		}
	}
	require.NoError(b, p.Flush(b.Context()))
	return acked.Load(), time.Since(start)
}

func newProducer(b *testing.B, c *client.Client) *client.Producer {
	b.Helper()
	p, err := client.NewProducer(c, client.ProducerConfig{})
	require.NoError(b, err)
	b.Cleanup(func() { _ = p.Close(context.Background()) })
	return p
}

// mallocs returns how many objects this process has allocated so far.
func mallocs() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.Mallocs
}

// BenchmarkClientProduce compares the client's producer with raw RPCs that send prebuilt batches, in alternating
// rounds. Both keep at most five batches in flight per partition, because a node deduplicates only a producer's last
// five batches.
func BenchmarkClientProduce(b *testing.B) {
	b.Run("record=1KiB/batch=240/acks=quorum", func(b *testing.B) {
		c := harness.StartCluster(b, harness.Options{Plaintext: true, Flags: flags(nil)})
		partitionLeaders := spreadLeaders(b, c, 12)
		p := newProducer(b, c.Client(client.Config{}))
		duration := fullOrShort(3*time.Second, 300*time.Millisecond)
		produceFor(b, p, duration/3)
		var viaClient, raw, allocs []float64
		for b.Loop() {
			for range fullOrShort(11, 1) { // Use many short rounds, because the machine's speed varies within seconds.
				bytes, took := loadBatches(b, partitionLeaders, clientBatchRecords, duration, unbounded, 5)
				raw = append(raw, float64(bytes)/took.Seconds()/1e6)
				before := mallocs()
				records, took := produceFor(b, p, duration)
				allocs = append(allocs, float64(mallocs()-before)/float64(records))
				viaClient = append(viaClient, float64(records<<10)/took.Seconds()/1e6)
			}
		}
		b.Logf("MB/s: client %.0f, raw batches %.0f", viaClient, raw)
		b.ReportMetric(median(viaClient), "MB/s")
		checkResult(b, "raw batches over gRPC, 240 records of 1 KiB", median(raw), "MB/s", nil)
		checkResult(b, "client produce", median(viaClient), "MB/s", nil)
		checkResult(b, "throughput ratio of the client to raw batches", median(viaClient)/median(raw), "", atLeast(0.9))
		checkResult(b, "client produce: heap allocations", median(allocs), "per record", atMost(2))
	})
}

// BenchmarkClientConsume measures the client's consumer on records that the nodes serve from memory.
func BenchmarkClientConsume(b *testing.B) {
	b.Run("record=1KiB/from=memory", func(b *testing.B) {
		total := fullOrShort(int64(192<<20), 4<<20)
		c := harness.StartCluster(b, harness.Options{Plaintext: true, Flags: flags(map[string]string{"tail-bytes": "1GiB"})})
		load(b, leaders(c, c.CreateTopic(topicName, 3, nil)), time.Minute, total, 16)
		cl := c.Client(client.Config{})
		var rates, allocs []float64
		for b.Loop() {
			for range fullOrShort(5, 1) {
				before, start := mallocs(), time.Now()
				records := consumeAll(b, cl)
				took := time.Since(start)
				allocs = append(allocs, float64(mallocs()-before)/float64(records))
				rates = append(rates, float64(records<<10)/took.Seconds()/1e6)
			}
		}
		b.Logf("MB/s: %.0f", rates)
		b.ReportMetric(median(rates), "MB/s")
		checkResult(b, "client consume from memory", median(rates), "MB/s", atLeast(150))
		checkResult(b, "client consume: heap allocations", median(allocs), "per record", atMost(2))
	})
}

// consumeRate reads the whole topic and returns the throughput in MB/s.
func consumeRate(b *testing.B, cl *client.Client) float64 {
	b.Helper()
	start := time.Now()
	return float64(consumeAll(b, cl)<<10) / time.Since(start).Seconds() / 1e6
}

// consumeAll reads the whole topic and returns the number of records.
func consumeAll(b *testing.B, c *client.Client) int64 {
	b.Helper()
	ends, err := client.NewAdmin(c).ListOffsets(b.Context(), topicName, client.LogEnd)
	require.NoError(b, err)
	left := int64(0)
	for _, end := range ends {
		left += end
	}
	consumeRecords(b, c, client.ConsumerConfig{Topics: []string{topicName}}, left)
	return left
}

// consumeRecords reads at least the given number of records.
func consumeRecords(b *testing.B, c *client.Client, cfg client.ConsumerConfig, left int64) {
	b.Helper()
	r, err := client.NewConsumer(c, cfg)
	require.NoError(b, err)
	for left > 0 {
		records, err := r.Poll(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		left -= int64(len(records))
	}
	require.NoError(b, r.Close(b.Context()))
}

// BenchmarkClientMemory measures the memory of the whole client process while a producer buffers 10,000 records of 1
// KiB for an unresponsive cluster.
func BenchmarkClientMemory(b *testing.B) {
	b.Run("record=1KiB/in-flight=10000", func(b *testing.B) {
		c := harness.StartCluster(b, harness.Options{Plaintext: true, Flags: flags(nil)})
		c.CreateTopic(topicName, 3, nil)
		p := newProducer(b, c.Client(client.Config{}))
		produceFor(b, p, 100*time.Millisecond) // Connect, obtain producer ids and discover the leaders.
		n := fullOrShort(10_000, 100)
		var memoryMiB []float64
		for b.Loop() {
			debug.FreeOSMemory()
			for _, node := range c.Nodes {
				require.NoError(b, node.Process().Pause())
			}
			for range n {
				value := incompressibleValue()
				err := p.Produce(b.Context(), &client.Record{Topic: topicName, Value: value}, nil)
				if err != nil {
					b.Fatal(err)
				}
			}
			if got := p.BufferedRecords(); got != n {
				b.Fatalf("unexpected number of records in flight: %d", got)
			}
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			memoryMiB = append(memoryMiB, float64(m.Sys-m.HeapReleased)/(1<<20))
			for _, node := range c.Nodes {
				require.NoError(b, node.Process().Resume())
			}
			if err := p.Flush(b.Context()); err != nil && !errors.Is(err, client.ErrOutcomeUnknown) {
				b.Fatal(err)
			}
		}
		b.ReportMetric(median(memoryMiB), "MiB")
		checkResult(b, "memory of a client process with 10,000 records of 1 KiB in flight", median(memoryMiB), "MiB", atMost(64))
	})
}
