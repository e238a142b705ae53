package benchmarks

import (
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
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

const (
	// kafkaWarmUp is how long Apache Kafka runs transactions before they are measured. Its rate keeps rising for thousands
	// of transactions, while the JIT compilers of three JVMs share the cores with the brokers.
	kafkaWarmUp = 140 * time.Second
	// shortRounds is the number of rounds in the comparisons of StreamHouse with itself.
	shortRounds = 24
)

// tunedForKafka holds the client options that shorten the waits after CONCURRENT_TRANSACTIONS.
var tunedForKafka = []kgo.Opt{
	// The default is 20 ms. Kafka is limited by the CPU, so a backoff of 1 ms mostly adds rejected requests.
	kgo.ConcurrentTransactionsBackoff(5 * time.Millisecond),
	// In the second protocol version, a broker rejects a write after it has retried for 100 ms. The client then waits
	// for new metadata, which it requests at most every 5 s by default.
	kgo.MetadataMinAge(10 * time.Millisecond),
	kgo.RetryBackoffFn(func(int) time.Duration { return 5 * time.Millisecond }),
}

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

// close closes the clients, so that they do not load the cluster during later measurements.
func (p *transactionalProducers) close() {
	for _, cl := range p.clients {
		cl.Close()
	}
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

// compareTransactionsWithKafka compares StreamHouse with Apache Kafka, first with default clients and then with tuned
// ones. Both use the same brokers, so that the warm-up can be as long as possible.
func compareTransactionsWithKafka(b *testing.B) {
	b.Helper()
	if testing.Short() {
		b.Log("skipped with -short, because the comparison takes minutes")
		return
	}
	c, ourAddrs := newComparedCluster(b, nil)
	spreadLeaders(b, c, transactionPartitions)
	theirAddrs := kafka.Start(b)
	createKafkaTopic(b, kafkaClient(b, theirAddrs), topicName, transactionPartitions)
	for _, protocol := range kafkaProtocols() {
		p := newTransactionalProducers(b, theirAddrs, 16, slices.Concat(protocol, tunedForKafka)...)
		p.run(kafkaWarmUp / 2)
		p.close()
	}
	compareTransactionRates(b, "Apache Kafka, defaults", ourAddrs, theirAddrs, nil)
	compareTransactionRates(b, "Apache Kafka, tuned clients", ourAddrs, theirAddrs, tunedForKafka)
}

// compareTransactionRates compares both protocol versions of StreamHouse with the better one of Apache Kafka. The
// targets apply only without tuning.
func compareTransactionRates(b *testing.B, name string, ourAddrs, theirAddrs []string, tuning []kgo.Opt) {
	b.Helper()
	want := func(t *target) *target {
		if tuning != nil {
			return nil
		}
		return t
	}
	type side struct {
		*transactionalProducers
		rates, commitMs []float64
	}
	for _, load := range []struct {
		producers int
		rate      *target
	}{{16, atLeast(3)}, {1, atLeast(4)}} {
		var ours, theirs [2]side
		for v, protocol := range kafkaProtocols() {
			opts := slices.Concat(protocol, tuning)
			ours[v].transactionalProducers = newTransactionalProducers(b, ourAddrs, load.producers, opts...)
			theirs[v].transactionalProducers = newTransactionalProducers(b, theirAddrs, load.producers, opts...)
			theirs[v].run(roundDuration() / 2)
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
		for _, s := range slices.Concat(ours[:], theirs[:]) {
			s.close()
		}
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
				return func() float64 { return median(latencies(b, fullOrShort(40, 3), f)) }
			}
			d.runNRounds(b, shortRounds, label+", p50", "ms", want, p50(transact), p50(write))
		})
	}
	cl := c.Client(client.Config{})
	plainKafka := kafkaClient(b, addrs, kgo.RecordPartitioner(kgo.ManualPartitioner()), noLinger)
	plainNative, err := client.NewProducer(cl, client.ProducerConfig{Linger: -1, Partitioner: client.Manual})
	require.NoError(b, err)
	defer func() { require.NoError(b, plainNative.Close(b.Context())) }()
	atomicNative, err := client.NewAtomicProducer(cl, client.AtomicProducerConfig{TransactionalID: remoteTransactionalID(b, plainKafka), Partitioner: client.Manual})
	require.NoError(b, err)
	for _, partitions := range []int{1, transactionPartitions} {
		shape := map[bool]string{true: "one partition", false: fmt.Sprint(partitions, " partitions")}[partitions == 1]
		for v, protocol := range kafkaProtocols() {
			p := newTransactionalProducers(b, addrs, 1, append(protocol, noLinger, kgo.TransactionalID(remoteTransactionalID(b, plainKafka)))...)
			compare(fmt.Sprintf("partitions=%d/protocol=%d", partitions, v+1), fmt.Sprintf("%s, Kafka protocol version %d", shape, v+1), atMost(4),
				func() error { _, err := p.transact(p.clients[0], partitions); return err },
				func() error { return plainKafka.ProduceSync(b.Context(), kafkaRecords(partitions)...).FirstErr() })
		}
		compare(fmt.Sprintf("partitions=%d/native", partitions), shape+", Go client", atMost(3.5),
			func() error { return atomicNative.Produce(b.Context(), nativeRecords(partitions)...) },
			func() error { return plainNative.ProduceSync(b.Context(), nativeRecords(partitions)...) })
	}
}

// remoteTransactionalID returns a new transactional id whose coordinator is not the leader of partition 0. That is the
// common case, and the slower one: within one shard, a transaction needs fewer entries and no requests between nodes.
func remoteTransactionalID(b *testing.B, cl *kgo.Client) (id string) {
	b.Helper()
	harness.Eventually(b, time.Minute, "another node coordinates the transactional id", func(ctx context.Context) error {
		id = rand.Text()
		metadata, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(topicName)}}}).RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		found, err := (&kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKeys: []string{id}}).RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		coordinator := found.Coordinators[0]
		if !slices.ContainsFunc(metadata.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Partition == 0 && p.Leader >= 0 && p.Leader != coordinator.NodeID
		}) {
			return fmt.Errorf("partition 0 has no leader other than node %d", coordinator.NodeID)
		}
		return kerr.ErrorForCode(coordinator.ErrorCode)
	})
	return id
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
			return func() float64 { return kafkaConsume(b, addrs, comparedRecords(), kgo.FetchIsolationLevel(level)) }
		}
		d.runNRounds(b, shortRounds, "Kafka client", "MB/s", atLeast(0.95), read(kgo.ReadCommitted()), read(kgo.ReadUncommitted()))
	})
	b.Run("grpc", func(b *testing.B) {
		cl := c.Client(client.Config{})
		read := func(isolation client.Isolation) func() float64 {
			return func() float64 {
				start := time.Now()
				consumeRecords(b, cl, client.ConsumerConfig{Topics: []string{topicName}, Isolation: isolation}, comparedRecords())
				return float64(comparedRecords()<<10) / time.Since(start).Seconds() / 1e6
			}
		}
		d.runNRounds(b, shortRounds, "Go client", "MB/s", atLeast(0.95), read(client.ReadCommitted), read(client.ReadUncommitted))
	})
}

// releaseWithoutTransactions is the commit of release 0.2.0, the last one that has no transactions.
const releaseWithoutTransactions = "2072b31"

// compareWithoutTransactions checks that records outside transactions are as fast as in releaseWithoutTransactions.
func compareWithoutTransactions(b *testing.B) {
	b.Helper()
	if testing.Short() {
		b.Log("skipped with -short, because BenchmarkRelease runs the same workloads")
		return
	}
	start := func(b *testing.B, extraFlags map[string]string) (d comparison, addrs [2][]string) {
		b.Helper()
		d.baselineName = "no transactions, vs. release 0.2.0"
		for i, binary := range []string{"", harness.ToolPath(b, filepath.Join("released", releaseWithoutTransactions, "streamhouse"))} {
			var c *harness.Cluster
			c, addrs[i] = startWithBinary(b, binary, extraFlags)
			d.clusters = append(d.clusters, c)
		}
		d.ours, d.theirs = kafkaWriters(addrs[0], noLinger), kafkaWriters(addrs[1], noLinger)
		return d, addrs
	}
	o := options{window: 5000, recordBytes: 1 << 10}
	b.Run("consume", func(b *testing.B) {
		d, addrs := start(b, map[string]string{"tail-bytes": "2GiB"})
		d.ours(b, o).fill(int(comparedRecords()))
		d.theirs(b, o).fill(int(comparedRecords()))
		read := func(addrs []string) func() float64 {
			return func() float64 { return kafkaConsume(b, addrs, comparedRecords()) }
		}
		d.runNRounds(b, shortRounds, "consume from memory", "MB/s", atLeast(0.97), read(addrs[0]), read(addrs[1]))
	})
	// These clusters have the default --tail-bytes. With a large one, the heaps would grow during the whole measurement.
	b.Run("produce", func(b *testing.B) {
		d, _ := start(b, nil)
		ours, theirs := d.writers(b, o)
		alternate(2, func() { ours.saturate(roundDuration()) }, func() { theirs.saturate(roundDuration()) })
		rate := func(w *writer) func() float64 {
			return func() float64 { return w.saturate(roundDuration() / 2) }
		}
		d.runNRounds(b, 16, "produce, 5000 records of 1 KiB in flight", "records/s", atLeast(0.97), rate(ours), rate(theirs))
	})
}
