package benchmarks

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

func kafkaClient(b *testing.B, addrs []string, opts ...kgo.Opt) *kgo.Client {
	b.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addrs...), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DefaultProduceTopic(topicName),
		kgo.MaxBufferedRecords(32 << 10), // matches the Go client's buffer size
	}, opts...)...)
	require.NoError(b, err)
	b.Cleanup(cl.Close)
	return cl
}

// createKafkaTopic creates a topic through the Kafka protocol.
func createKafkaTopic(b *testing.B, cl *kgo.Client, name string, partitions int32) {
	b.Helper()
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, partitions, 3
	r := kmsg.NewPtrCreateTopicsRequest()
	r.Topics, r.TimeoutMillis = []kmsg.CreateTopicsRequestTopic{t}, 10_000
	res, err := r.RequestWith(b.Context(), cl)
	require.NoError(b, err)
	require.Len(b, res.Topics, 1)
	require.NoError(b, kerr.ErrorForCode(res.Topics[0].ErrorCode))
}

// kafkaConsume reads the first n records of the topic and returns the throughput in MB/s.
func kafkaConsume(b *testing.B, addrs []string, n int64, opts ...kgo.Opt) float64 {
	b.Helper()
	cl := kafkaClient(b, addrs, append(opts, kgo.ConsumeTopics(topicName), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	start := time.Now()
	for left := n; left > 0; {
		fetches := cl.PollFetches(b.Context())
		if err := fetches.Err(); err != nil {
			b.Fatal(err)
		}
		left -= int64(fetches.NumRecords())
	}
	rate := float64(n<<10) / time.Since(start).Seconds() / 1e6
	cl.Close()
	return rate
}

// alternate runs both functions the given number of times. It swaps their order each time, because whichever runs
// second competes with the uploads that the other one triggered.
func alternate(times int, first, second func()) {
	for range times {
		first()
		second()
		first, second = second, first
	}
}

func medianRatio(a, b []float64) float64 {
	r := make([]float64, len(a))
	for i := range a {
		r[i] = a[i] / b[i]
	}
	return median(r)
}

// newKafkaCluster starts three nodes with Kafka listeners, and returns the cluster and its Kafka addresses.
func newKafkaCluster(b *testing.B, extraFlags map[string]string) (*harness.Cluster, []string) {
	b.Helper()
	c := harness.NewCluster(b, harness.Options{Plaintext: true, Flags: flags(extraFlags)})
	return c, startForKafka(c)
}

// startForKafka starts a cluster with Kafka listeners and returns their addresses.
func startForKafka(c *harness.Cluster) []string {
	addrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(time.Minute)
	return addrs
}

// BenchmarkKafkaPath compares a Kafka client with the Go client on the same cluster, in alternating rounds.
func BenchmarkKafkaPath(b *testing.B) {
	b.Run("record=1KiB", func(b *testing.B) {
		c, addrs := newKafkaCluster(b, map[string]string{"tail-bytes": "2GiB"})
		spreadLeaders(b, c, 12)
		w, grpc := kafkaWriters(addrs)(b, options{window: 32 << 10, recordBytes: 1 << 10}), c.Client(client.Config{})
		p := newProducer(b, grpc)
		duration := fullOrShort(3*time.Second, 200*time.Millisecond)
		w.saturate(duration / 3)
		produceFor(b, p, duration/3)
		var produced, producedGo, took, tookGo, consumed, consumedGo []float64
		for b.Loop() {
			alternate(fullOrShort(8, 1), func() {
				records, took := produceFor(b, p, duration)
				producedGo = append(producedGo, float64(records<<10)/took.Seconds()/1e6)
			}, func() { produced = append(produced, w.saturate(duration)*1024/1e6) })
			for range fullOrShort(7, 1) {
				value := incompressibleValue()
				tookGo = append(tookGo, median(latencies(b, fullOrShort(500, 5), func() error {
					return p.ProduceSync(b.Context(), &client.Record{Topic: topicName, Value: value})
				})))
				took = append(took, median(latencies(b, fullOrShort(500, 5), func() error { return w.sync(value) })))
			}
			for range fullOrShort(5, 1) {
				start := time.Now()
				n := consumeAll(b, grpc)
				consumedGo = append(consumedGo, float64(n<<10)/time.Since(start).Seconds()/1e6)
				consumed = append(consumed, kafkaConsume(b, addrs, n))
			}
		}
		b.Logf("produce %.0f : %.0f MB/s, latency %.2f : %.2f ms, consume %.0f : %.0f MB/s", produced, producedGo, took, tookGo, consumed, consumedGo)
		checkResult(b, "produce throughput ratio of the Kafka client to the Go client", medianRatio(produced, producedGo), "", atLeast(1))
		checkResult(b, "median latency ratio of the Kafka client to the Go client, one record", medianRatio(took, tookGo), "", atMost(1))
		checkResult(b, "consume throughput ratio of the Kafka client to the Go client, from memory", medianRatio(consumed, consumedGo), "", atLeast(1))
	})
}

// BenchmarkKafkaIdle measures the CPU usage caused by 100 idle consumers with ten partitions each.
func BenchmarkKafkaIdle(b *testing.B) {
	b.Run("consumers=100/partitions=1000", func(b *testing.B) {
		c, addrs := newKafkaCluster(b, nil)
		createKafkaTopic(b, kafkaClient(b, addrs), topicName, int32(fullOrShort(1000, 10)))
		c.WaitInSync(time.Minute)
		cpu := func() (sum float64) {
			for _, percent := range cpuUsage(b, c, fullOrShort(20*time.Second, 200*time.Millisecond)) {
				sum += percent
			}
			return sum
		}
		var addedCPU []float64
		for b.Loop() {
			sleep(b.Context(), fullOrShort(10*time.Second, 100*time.Millisecond)) // Let the background work of the topic creation finish.
			baseline := cpu()
			for i := range fullOrShort(100, 1) {
				parts := make(map[int32]kgo.Offset)
				for p := range 10 {
					parts[int32(i*10+p)] = kgo.NewOffset().AtEnd()
				}
				cl := kafkaClient(b, addrs, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topicName: parts}))
				go func() { // exits when the client is closed
					closed := false
					for !closed {
						closed = cl.PollFetches(context.Background()).IsClientClosed()
					}
				}()
			}
			sleep(b.Context(), fullOrShort(5*time.Second, 100*time.Millisecond))
			addedCPU = append(addedCPU, cpu()-baseline)
		}
		checkResult(b, "100 idle Kafka consumers on 1,000 partitions: CPU of all nodes", median(addedCPU), "% of a core", atMost(10))
	})
}
