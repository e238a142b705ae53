package benchmarks

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// noLinger makes franz-go send records immediately, which suits StreamHouse. Apache Kafka achieves twice the throughput
// with the client's default linger, so each system gets the setting that is best for it.
var noLinger = kgo.ProducerLinger(0)

// compareWithKafka compares StreamHouse with Apache Kafka, using the same client. Apache Kafka acknowledges from the
// page cache unless it is configured to flush every message.
func compareWithKafka(b *testing.B, settings ...string) {
	b.Helper()
	if testing.Short() {
		b.Log("skipped with -short, because the comparison takes minutes")
		return
	}
	c, addrs := newComparedCluster(b, nil)
	spreadLeaders(b, c, 12)
	theirAddrs := kafka.Start(b, settings...)
	createKafkaTopic(b, kafkaClient(b, theirAddrs), topicName, 12)
	d := comparison{[]*harness.Cluster{c}, "Apache Kafka, defaults", kafkaWriters(addrs, noLinger), kafkaWriters(theirAddrs)}
	if len(settings) > 0 {
		d.baselineName = "Apache Kafka, flush.messages=1"
	}
	warmUpKafka(b, addrs, 10*time.Second)
	warmUpKafka(b, theirAddrs, time.Minute) // Give the JIT time to compile the hot paths.
	if len(settings) > 0 {
		d.compareThroughput(b, options{window: 500, recordBytes: 1 << 10}, atLeast(4))
		d.compareThroughput(b, options{window: 5000, recordBytes: 1 << 10}, atLeast(2.5))
		d.compareLatencyAtHalfRate(b)
		d.compareManyPartitions(b, addrs, theirAddrs, atLeast(23))
		return
	}
	d.compareLatencyAtHalfRate(b)
	d.compareEndToEnd(b, addrs, theirAddrs, 20_000, 99)
	d.compareEndToEnd(b, addrs, theirAddrs, 1000, 50)
	d.compareManyPartitions(b, addrs, theirAddrs, atLeast(2))
}

// warmUpKafka writes to a temporary topic for the given duration. It then deletes the topic to free the disk space.
func warmUpKafka(b *testing.B, addrs []string, duration time.Duration) {
	b.Helper()
	topic := "warm-up"
	cl := kafkaClient(b, addrs)
	createKafkaTopic(b, cl, topic, 12)
	warmUp(b, kafkaWriters(addrs, kgo.DefaultProduceTopic(topic)), duration)
	deleteKafkaTopic(b, cl, topic)
}

func deleteKafkaTopic(b *testing.B, cl *kgo.Client, topic string) {
	b.Helper()
	r := kmsg.NewPtrDeleteTopicsRequest()
	r.Topics, r.TimeoutMillis = []kmsg.DeleteTopicsRequestTopic{{Topic: new(topic)}}, 10_000
	r.TopicNames = []string{topic} // for request versions before 6
	res, err := r.RequestWith(b.Context(), cl)
	require.NoError(b, err)
	require.Len(b, res.Topics, 1)
	require.NoError(b, kerr.ErrorForCode(res.Topics[0].ErrorCode))
}

// compareManyPartitions compares the produce throughput when records are spread over 100 partitions, as keyed records
// would be.
func (d *comparison) compareManyPartitions(b *testing.B, ours, theirs []string, want *target) {
	b.Helper()
	const topic = "wide"
	for _, addrs := range [][]string{ours, theirs} {
		createKafkaTopic(b, kafkaClient(b, addrs), topic, 100)
	}
	spread := []kgo.Opt{kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner())}
	wide := comparison{d.clusters, d.baselineName + ", 100 partitions", kafkaWriters(ours, append(spread, noLinger)...), kafkaWriters(theirs, spread...)}
	b.Run("partitions=100", func(b *testing.B) { wide.compareThroughput(b, options{window: 5000, recordBytes: 1 << 10}, want) })
}

// compareEndToEnd compares a percentile of the end-to-end latency at a fixed rate. Latency is measured from a record's
// scheduled send time until a consumer receives it.
func (d *comparison) compareEndToEnd(b *testing.B, ours, theirs []string, perSecond, percent float64) {
	b.Helper()
	b.Run(fmt.Sprintf("record=1KiB/to-reader/rate=%.0f", perSecond), func(b *testing.B) {
		topic := fmt.Sprintf("read-%.0f", perSecond)
		load := func(addrs []string) func() float64 {
			createKafkaTopic(b, kafkaClient(b, addrs), topic, 12)
			reader := kafkaClient(b, addrs, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
			w := kafkaWriters(addrs, kgo.DefaultProduceTopic(topic))(b, options{window: 100_000, recordBytes: 1 << 10, timed: true})
			return func() float64 {
				n := int(perSecond * roundDuration().Seconds())
				latenciesMs := make(chan []float64, 1)
				go func() { latenciesMs <- readTimed(b, reader, n) }()
				w.steady(n, perSecond)
				return percentile(<-latenciesMs, percent)
			}
		}
		ourLoad, theirLoad := load(ours), load(theirs)
		ourLoad() // Let the consumers discover their partitions.
		theirLoad()
		label := fmt.Sprintf("end-to-end latency at %s records/s, p%.0f", formatValue(perSecond), percent)
		d.runRounds(b, label, "ms", atMost(1), ourLoad, theirLoad)
	})
}

// readTimed reads n timed records and returns the latency of each in milliseconds.
func readTimed(b *testing.B, cl *kgo.Client, n int) []float64 {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	ms := make([]float64, 0, n)
	for len(ms) < n {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			b.Error(err)
			return []float64{0}
		}
		fetches.EachRecord(func(r *kgo.Record) { ms = append(ms, sinceDue(r.Value)) })
	}
	return ms
}
