package benchmarks

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// A measured transaction writes one record of 100 bytes to each partition of a topic with 12 partitions.
const (
	transactionPartitions  = 12
	transactionRecordBytes = 100
)

// kafkaProtocols holds the client options for both versions of Kafka's transaction protocol.
func kafkaProtocols() [2][]kgo.Opt {
	first := kversion.Stable()
	for key, version := range map[kmsg.Key]int16{kmsg.Produce: 11, kmsg.EndTxn: 4, kmsg.TxnOffsetCommit: 4} {
		first.SetMaxKeyVersion(int16(key), version)
	}
	return [2][]kgo.Opt{{kgo.MaxVersions(first)}, nil}
}

func kafkaRecords(partitions int) []*kgo.Record {
	records := make([]*kgo.Record, partitions)
	for i := range records {
		records[i] = &kgo.Record{Partition: int32(i), Value: make([]byte, transactionRecordBytes)}
	}
	return records
}

func nativeRecords(partitions int) []*client.Record {
	records := make([]*client.Record, partitions)
	for i := range records {
		records[i] = &client.Record{Topic: topicName, Partition: int32(i), Value: make([]byte, transactionRecordBytes)}
	}
	return records
}

// transactionalProducers are franz-go clients with their own transactional ids.
type transactionalProducers struct {
	b       *testing.B
	clients []*kgo.Client
	// enlists counts the AddPartitionsToTxn requests, and commits the transactions.
	enlists, commits atomic.Int64
}

func newTransactionalProducers(b *testing.B, addrs []string, n int, opts ...kgo.Opt) *transactionalProducers {
	b.Helper()
	p := &transactionalProducers{b: b}
	for range n {
		p.clients = append(p.clients, kafkaClient(b, addrs, append([]kgo.Opt{
			kgo.TransactionalID(rand.Text()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1), kgo.WithHooks(p),
		}, opts...)...))
	}
	p.run(0) // New clients must first discover the leaders and their coordinator.
	return p
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (p *transactionalProducers) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == int16(kmsg.AddPartitionsToTxn) {
		p.enlists.Add(1)
	}
}

// transact runs one transaction and returns the duration of its commit.
func (p *transactionalProducers) transact(cl *kgo.Client, partitions int) (time.Duration, error) {
	if err := cl.BeginTransaction(); err != nil {
		return 0, err
	}
	if err := cl.ProduceSync(p.b.Context(), kafkaRecords(partitions)...).FirstErr(); err != nil {
		return 0, err
	}
	start := time.Now()
	err := cl.EndTransaction(p.b.Context(), kgo.TryCommit)
	p.commits.Add(1)
	return time.Since(start), err
}

// run runs transactions back to back, at least one for each client. It returns their rate and the median duration of
// the commits in milliseconds.
func (p *transactionalProducers) run(duration time.Duration) (perSecond, commitMs float64) {
	var clients errgroup.Group
	commits := make([][]float64, len(p.clients))
	start := time.Now()
	for i, cl := range p.clients {
		clients.Go(func() error {
			for len(commits[i]) == 0 || time.Since(start) < duration {
				took, err := p.transact(cl, transactionPartitions)
				if err != nil {
					return err
				}
				commits[i] = append(commits[i], took.Seconds()*1e3)
			}
			return nil
		})
	}
	require.NoError(p.b, clients.Wait())
	all := slices.Concat(commits...)
	return float64(len(all)) / time.Since(start).Seconds(), median(all)
}

// compareTransactionsWithKafka compares both protocol versions of StreamHouse with the better one of Apache Kafka.
//
// Kafka rejects the start of a transaction while the previous one is completing. In the first protocol version the
// client then waits 20 ms, and in the second the broker does. If tuned is set, both backoffs are 1 ms instead, and the
// results have no targets.
func compareTransactionsWithKafka(b *testing.B, tuned bool) {
	b.Helper()
	if testing.Short() {
		b.Log("skipped with -short, because the comparison takes minutes")
		return
	}
	name, want := "Apache Kafka, defaults", func(t *target) *target { return t }
	var settings []string
	var tuning []kgo.Opt
	if tuned {
		name, want = "Apache Kafka, backoffs of 1 ms", func(*target) *target { return nil }
		settings, tuning = []string{"add.partitions.to.txn.retry.backoff.ms=1"}, []kgo.Opt{kgo.ConcurrentTransactionsBackoff(time.Millisecond)}
	}
	c, ourAddrs := newComparedCluster(b, nil)
	spreadLeaders(b, c, transactionPartitions)
	theirAddrs := kafka.Start(b, settings...)
	createKafkaTopic(b, kafkaClient(b, theirAddrs), topicName, transactionPartitions)

	type side struct {
		*transactionalProducers
		rates, commitMs []float64
	}
	for _, load := range []struct {
		producers int
		warmUp    time.Duration // for each protocol version, so that the JIT compiles Kafka's hot paths
		rate      *target
	}{{16, 25 * time.Second, atLeast(3)}, {1, 2 * time.Second, atLeast(4)}} {
		var ours, theirs [2]side
		for v, protocol := range kafkaProtocols() {
			opts := slices.Concat(protocol, tuning)
			ours[v].transactionalProducers = newTransactionalProducers(b, ourAddrs, load.producers, opts...)
			theirs[v].transactionalProducers = newTransactionalProducers(b, theirAddrs, load.producers, opts...)
			theirs[v].run(load.warmUp)
		}
		round := func(sides *[2]side) func() {
			return func() {
				for v := range sides {
					s := &sides[v]
					rate, ms := s.run(roundDuration() / 2)
					s.rates, s.commitMs = append(s.rates, rate), append(s.commitMs, ms)
				}
			}
		}
		alternate(5, round(&ours), round(&theirs))
		for _, s := range []side{ours[1], theirs[1]} { // a client may run its first transaction in the first version
			require.Less(b, s.enlists.Load(), s.commits.Load()/4, "the clients must use the second protocol version")
		}
		require.NotZero(b, min(ours[0].enlists.Load(), theirs[0].enlists.Load()), "the clients must use the first protocol version")

		bestRates, bestCommitMs := theirs[0].rates, theirs[0].commitMs
		if median(theirs[1].rates) > median(bestRates) {
			bestRates = theirs[1].rates
		}
		if median(theirs[1].commitMs) < median(bestCommitMs) {
			bestCommitMs = theirs[1].commitMs
		}
		producers := map[bool]string{true: "one producer", false: fmt.Sprint(load.producers, " producers")}[load.producers == 1]
		for v := range ours {
			label := fmt.Sprintf("%s: %s, protocol version %d", name, producers, v+1)
			addRatio(b, label, "transactions/s", want(load.rate), ours[v].rates, bestRates)
			if load.producers == 1 {
				addRatio(b, label+", commit latency, p50", "ms", want(atMost(1)), ours[v].commitMs, bestCommitMs)
			}
		}
		if load.producers == 1 {
			attempts := func(s side) []float64 { return []float64{float64(s.enlists.Load()) / float64(s.commits.Load())} }
			addRatio(b, name+": one producer, AddPartitionsToTxn requests per transaction", "requests", nil, attempts(ours[0]), attempts(theirs[0]))
		}
	}
}

// compareWithPlainWrites compares whole transactions, back to back, with writes of the same records outside one.
func compareWithPlainWrites(b *testing.B) {
	b.Helper()
	c, addrs := newComparedCluster(b, nil)
	spreadLeaders(b, c, transactionPartitions)
	d := comparison{clusters: []*harness.Cluster{c}, baselineName: "transaction vs. plain write"}
	compare := func(name, label string, want *target, transact, write func() error) {
		b.Run(name, func(b *testing.B) {
			p50 := func(f func() error) func() float64 {
				latencies(b, fullOrShort(50, 1), f)
				return func() float64 { return median(latencies(b, fullOrShort(200, 3), f)) }
			}
			d.runRounds(b, label+", p50", "ms", want, p50(transact), p50(write))
		})
	}
	cl := c.Client(client.Config{})
	plainKafka := kafkaClient(b, addrs, kgo.RecordPartitioner(kgo.ManualPartitioner()), noLinger)
	plainNative, err := client.NewProducer(cl, client.ProducerConfig{Linger: -1, Partitioner: client.Manual})
	require.NoError(b, err)
	defer func() { require.NoError(b, plainNative.Close(b.Context())) }()
	atomicNative, err := client.NewAtomicProducer(cl, client.AtomicProducerConfig{TransactionalID: "native", Partitioner: client.Manual})
	require.NoError(b, err)
	for _, partitions := range []int{1, transactionPartitions} {
		shape := map[bool]string{true: "one partition", false: fmt.Sprint(partitions, " partitions")}[partitions == 1]
		for v, protocol := range kafkaProtocols() {
			p := newTransactionalProducers(b, addrs, 1, append(protocol, noLinger)...)
			compare(fmt.Sprintf("partitions=%d/protocol=%d", partitions, v+1), fmt.Sprintf("%s, Kafka protocol version %d", shape, v+1), atMost(4),
				func() error { _, err := p.transact(p.clients[0], partitions); return err },
				func() error { return plainKafka.ProduceSync(b.Context(), kafkaRecords(partitions)...).FirstErr() })
		}
		compare(fmt.Sprintf("partitions=%d/native", partitions), shape+", Go client", atMost(3.5),
			func() error { return atomicNative.Produce(b.Context(), nativeRecords(partitions)...) },
			func() error { return plainNative.ProduceSync(b.Context(), nativeRecords(partitions)...) })
	}
}

// compareIsolationLevels compares committed with uncommitted reads of a topic that transactions wrote.
func compareIsolationLevels(b *testing.B) {
	b.Helper()
	c, addrs := newComparedCluster(b, map[string]string{"tail-bytes": "2GiB"})
	spreadLeaders(b, c, transactionPartitions)
	const perTransaction = 1000
	producer := kafkaClient(b, addrs, kgo.TransactionalID("filler"))
	value := incompressibleValue()
	for range comparedRecords() / perTransaction {
		records := make([]*kgo.Record, perTransaction)
		for i := range records {
			records[i] = &kgo.Record{Value: value}
		}
		require.NoError(b, producer.BeginTransaction())
		require.NoError(b, producer.ProduceSync(b.Context(), records...).FirstErr())
		require.NoError(b, producer.EndTransaction(b.Context(), kgo.TryCommit))
	}
	d := comparison{clusters: []*harness.Cluster{c}, baselineName: "committed vs. uncommitted reads"}
	b.Run("kafka", func(b *testing.B) {
		read := func(level kgo.IsolationLevel) func() float64 {
			return medianOfPasses(func() float64 { return kafkaConsume(b, addrs, comparedRecords(), kgo.FetchIsolationLevel(level)) })
		}
		d.runRounds(b, "Kafka client", "MB/s", atLeast(0.95), read(kgo.ReadCommitted()), read(kgo.ReadUncommitted()))
	})
	b.Run("grpc", func(b *testing.B) {
		cl := c.Client(client.Config{})
		read := func(isolation client.Isolation) func() float64 {
			return medianOfPasses(func() float64 {
				start := time.Now()
				consumeRecords(b, cl, client.ConsumerConfig{Topics: []string{topicName}, Isolation: isolation}, comparedRecords())
				return float64(comparedRecords()<<10) / time.Since(start).Seconds() / 1e6
			})
		}
		d.runRounds(b, "Go client", "MB/s", atLeast(0.95), read(client.ReadCommitted), read(client.ReadUncommitted))
	})
}

// medianOfPasses returns a function that reads several times, because one pass is too short for a stable result.
func medianOfPasses(read func() float64) func() float64 {
	return func() float64 {
		rates := make([]float64, fullOrShort(5, 1))
		for i := range rates {
			rates[i] = read()
		}
		return median(rates)
	}
}

// compareWithoutTransactions checks that records outside transactions are as fast as in the latest release, which has
// no transactions.
func compareWithoutTransactions(b *testing.B) {
	b.Helper()
	if testing.Short() {
		b.Log("skipped with -short, because BenchmarkRelease runs the same workloads")
		return
	}
	d := comparison{baselineName: "no transactions, vs. the latest release"}
	var addrs [2][]string
	for i, binary := range []string{"", harness.ToolPath(b, filepath.Join("released", baselineRelease, "streamhouse"))} {
		var c *harness.Cluster
		c, addrs[i] = startWithBinary(b, binary, map[string]string{"tail-bytes": "2GiB"})
		d.clusters = append(d.clusters, c)
		kafkaWriters(addrs[i], noLinger)(b, options{window: 5000, recordBytes: 1 << 10}).fill(int(comparedRecords()))
	}
	d.ours, d.theirs = kafkaWriters(addrs[0], noLinger), kafkaWriters(addrs[1], noLinger)
	b.Run("consume", func(b *testing.B) {
		read := func(addrs []string) func() float64 {
			return medianOfPasses(func() float64 { return kafkaConsume(b, addrs, comparedRecords()) })
		}
		d.runRounds(b, "consume from memory", "MB/s", atLeast(0.97), read(addrs[0]), read(addrs[1]))
	})
	d.compareThroughput(b, options{window: 5000, recordBytes: 1 << 10}, atLeast(0.97))
}
