package integration_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	movingTopic      = "moving"
	movingPartitions = 3
	// Each writer sends a record to every partition in this interval, so that they send about 1,000 records/s
	// together. The transactional writers send ten times as many, ten times less often.
	movingInterval = 18 * time.Millisecond
	movingTxnSize  = 10
)

func TestMoves(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: stableLeaderFlags(nil)})
	addrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	t.Run("clients notice nothing", func(t *testing.T) { testClientsFollowMoves(t, c, addrs) })
	t.Run("topic is deleted in mid-move", func(t *testing.T) { testDeletionDuringMove(t, c) })
}

// movingValue returns a writer's nth value in a partition.
func movingValue(writer string, partition int32, n int) []byte {
	return fmt.Appendf(nil, "%s/%d %d", writer, partition, n)
}

// sequenceCheck verifies that a reader gets the values of each writer and partition once and in order.
type sequenceCheck struct {
	mu   sync.Mutex
	next map[string]int
	err  error
}

func (s *sequenceCheck) add(value string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	source, number, _ := strings.Cut(value, " ")
	if s.err == nil && number != strconv.Itoa(s.next[source]) {
		s.err = fmt.Errorf("got %q; want number %d", value, s.next[source])
	}
	s.next[source]++
}

func (s *sequenceCheck) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = errors.Join(s.err, err)
}

// movingLoad is the writers and readers of movingTopic. No call of any of them may fail.
type movingLoad struct {
	t        *testing.T
	interval time.Duration
	stop     chan struct{}
	writers  errgroup.Group
	written  map[string]*int // the number of values in each partition, by writer; valid once the writers have stopped
	checks   map[string]*sequenceCheck
}

func newMovingLoad(t *testing.T, interval time.Duration) *movingLoad {
	t.Helper()
	return &movingLoad{t: t, interval: interval, stop: make(chan struct{}), written: make(map[string]*int), checks: make(map[string]*sequenceCheck)}
}

// startWriter calls write with the number of the first of size values for each partition, until the load stops.
func (l *movingLoad) startWriter(name string, size int, write func(first int) error, flush func() error) {
	n := new(int)
	l.written[name] = n
	l.writers.Go(func() error {
		tick := time.NewTicker(time.Duration(size) * l.interval)
		defer tick.Stop()
		for {
			if err := write(*n); err != nil {
				return fmt.Errorf("writer %s: %w", name, err)
			}
			*n += size
			select {
			case <-tick.C:
			case <-l.stop:
				return flush()
			}
		}
	})
}

// startReader calls poll until the test ends.
func (l *movingLoad) startReader(name string, poll func(ctx context.Context, add func(string)) error) {
	check := &sequenceCheck{next: make(map[string]int)}
	l.checks[name] = check
	var wg sync.WaitGroup
	l.t.Cleanup(wg.Wait)
	wg.Go(func() {
		for ctx := l.t.Context(); ctx.Err() == nil; {
			if err := poll(ctx, check.add); err != nil {
				check.fail(err)
				return
			}
		}
	})
}

func movingRecords(writer string, first, size int) (records []*client.Record) {
	for i := range size {
		for partition := range int32(movingPartitions) {
			records = append(records, &client.Record{Topic: movingTopic, Partition: partition, Value: movingValue(writer, partition, first+i)})
		}
	}
	return records
}

func (l *movingLoad) startGoClients(cl *client.Client) {
	t, ctx := l.t, l.t.Context()
	for name, acks := range map[string]client.Acks{"quorum": client.AcksQuorum, "durable": client.AcksDurable} {
		p, err := client.NewProducer(cl, client.ProducerConfig{Acks: acks, Partitioner: client.Manual})
		require.NoError(t, err)
		l.startWriter(name, 1, func(n int) (err error) {
			for _, r := range movingRecords(name, n, 1) {
				err = errors.Join(err, p.Produce(ctx, r, nil))
			}
			return err
		}, func() error { return p.Close(ctx) })
	}
	atomic, err := client.NewAtomicProducer(cl, client.AtomicProducerConfig{TransactionalID: "atomic", Acks: client.AcksDurable, Partitioner: client.Manual})
	require.NoError(t, err)
	l.startWriter("atomic", movingTxnSize, func(first int) error {
		return atomic.Produce(ctx, movingRecords("atomic", first, movingTxnSize)...)
	}, func() error { return nil })

	consumer, err := client.NewConsumer(cl, client.ConsumerConfig{Topics: []string{movingTopic}})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, consumer.Close(context.WithoutCancel(ctx))) })
	l.startReader("go", func(ctx context.Context, add func(string)) error {
		records, err := consumer.Poll(ctx)
		for i := range records {
			add(string(records[i].Value))
		}
		return err
	})
}

// startReleasedClients runs the produce and consume commands of a release, which use its client package. The keys 0, 1
// and 2 stand in for the partitions.
func (l *movingLoad) startReleasedClients(r release, addr string) {
	t := l.t
	command := func(args ...string) (*exec.Cmd, *strings.Builder) {
		cmd, stderr := exec.CommandContext(t.Context(), r.binary(t), append(args, movingTopic, "--addr", addr)...), new(strings.Builder)
		cmd.Env, cmd.Stderr = harness.ChildEnv(), stderr
		return cmd, stderr
	}
	producer, producerErrors := command("produce", "--key-separator", ":")
	in, err := producer.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, producer.Start())
	l.startWriter(r.commit, 1, func(n int) (err error) {
		for key := int32(0); key < movingPartitions && err == nil; key++ {
			_, err = fmt.Fprintf(in, "%d:%s\n", key, movingValue(r.commit, key, n))
		}
		return err
	}, func() error {
		if err := errors.Join(in.Close(), producer.Wait()); err != nil {
			return fmt.Errorf("%w: %s", err, producerErrors)
		}
		return nil
	})

	consumer, consumerErrors := command("consume", "--follow")
	out, err := consumer.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, consumer.Start())
	l.startReader(r.commit, func(_ context.Context, add func(string)) error {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			add(lines.Text())
		}
		return fmt.Errorf("the consumer has exited: %w: %s", consumer.Wait(), consumerErrors)
	})
}

// startKafkaClients starts a producer that aborts a transaction before each one that it commits, and a consumer with
// read_committed.
func (l *movingLoad) startKafkaClients(addrs []string) {
	t, ctx := l.t, l.t.Context()
	producer := newKafkaClient(t, addrs, kgo.DialTLSConfig(nil), kgo.TransactionalID("kafka"), kgo.TransactionTimeout(syncTimeout))
	transact := func(writer string, first, size int, end kgo.TransactionEndTry) error {
		if err := producer.BeginTransaction(); err != nil {
			return err
		}
		var records []*kgo.Record
		for _, r := range movingRecords(writer, first, size) {
			records = append(records, &kgo.Record{Topic: r.Topic, Partition: r.Partition, Value: r.Value})
		}
		if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return err
		}
		return producer.EndTransaction(ctx, end)
	}
	l.startWriter("kafka", movingTxnSize, func(first int) error {
		if err := transact("aborted", -1, 1, kgo.TryAbort); err != nil { // no reader expects the number -1
			return err
		}
		return transact("kafka", first, movingTxnSize, kgo.TryCommit)
	}, func() error { return nil })

	consumer := newKafkaClient(t, addrs, kgo.DialTLSConfig(nil), kgo.ConsumeTopics(movingTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(500*time.Millisecond))
	l.startReader("kafka", func(ctx context.Context, add func(string)) error {
		fetches := consumer.PollFetches(ctx)
		fetches.EachRecord(func(r *kgo.Record) { add(string(r.Value)) })
		return fetches.Err()
	})
}

// verify stops the writers, and waits until every reader has all of their values.
func (l *movingLoad) verify() {
	close(l.stop)
	require.NoError(l.t, l.writers.Wait())
	want := make(map[string]int)
	for writer, n := range l.written {
		for partition := range movingPartitions {
			want[fmt.Sprintf("%s/%d", writer, partition)] = *n
		}
	}
	l.t.Logf("values by writer and partition: %v", want)
	for name, check := range l.checks {
		var failure error
		harness.Eventually(l.t, syncTimeout, "reader "+name+" has all records", func(context.Context) error {
			check.mu.Lock()
			defer check.mu.Unlock()
			if failure = check.err; failure == nil && !assert.ObjectsAreEqual(want, check.next) {
				return fmt.Errorf("got %v; want %v", check.next, want)
			}
			return nil
		})
		require.NoError(l.t, failure, "reader %s", name)
	}
}

// received returns how many values of a source a reader has got.
func (l *movingLoad) received(reader, source string) int64 {
	check := l.checks[reader]
	check.mu.Lock()
	defer check.mu.Unlock()
	if check.err != nil {
		l.t.Fatalf("reader %s: %v", reader, check.err)
	}
	return int64(check.next[source])
}

func testClientsFollowMoves(t *testing.T, c *harness.Cluster, addrs []string) {
	t.Helper()
	moves := 9
	if harness.Nightly() {
		moves = 100
	}
	var shards []uint32
	for _, p := range c.CreateTopic(movingTopic, movingPartitions, nil).GetPartitions() {
		shards = append(shards, p.GetShard())
	}
	l := newMovingLoad(t, movingInterval)
	l.startGoClients(c.Client(client.Config{}))
	l.startReleasedClients(latestRelease, c.Nodes[0].GRPCAddr)
	l.startKafkaClients(addrs)

	admin, metadata := client.NewAdmin(c.Client(client.Config{})), newKafkaClient(t, addrs, kgo.DialTLSConfig(nil))
	epochs := leaderEpochs(t, metadata, movingTopic)
	for i := range moves {
		// The partitions take uneven turns, so that they also share a shard and separate again.
		partition := int32(i+i/4) % movingPartitions
		waitIncrease(t, "records between two moves", 10, func() int64 { return l.received("go", fmt.Sprint("quorum/", partition)) })
		shards[partition] = (shards[partition] + 1) % 3
		started, err := admin.MovePartitions(callContext(t), movingTopic, client.ToShard(shards[partition]), partition)
		require.NoError(t, err)
		_, err = admin.AwaitMoves(callContext(t), started)
		require.NoError(t, err)
		harness.Eventually(t, syncTimeout, "the leader epoch rises", func(context.Context) error {
			now := leaderEpochs(t, metadata, movingTopic) //nolint:contextcheck // the helper has its own timeout
			requireNoneDecreased(t, "leader epoch", epochs, now)
			if now[partition] == epochs[partition] {
				return fmt.Errorf("partition %d still has epoch %d", partition, now[partition])
			}
			epochs = now
			return nil
		})
	}
	l.verify()
}

func testDeletionDuringMove(t *testing.T, c *harness.Cluster) {
	t.Helper()
	const topic = "deleted"
	admin := client.NewAdmin(c.Client(client.Config{}))
	from := c.CreateTopic(topic, 1, nil).GetPartitions()[0].GetShard()
	_, err := produce(callContext(t), c.Nodes[0], topic, 0, "first", streamhousev1.Acks_ACKS_QUORUM)
	require.NoError(t, err)
	var writer errgroup.Group
	writer.Go(func() error {
		for {
			if _, err := produce(t.Context(), c.Nodes[1], topic, 0, "more", streamhousev1.Acks_ACKS_QUORUM); err != nil {
				return err
			}
		}
	})

	// The deletion races with the move. Whichever wins, the move must end and the topic must be gone.
	started, err := admin.MovePartitions(callContext(t), topic, client.ToShard((from+1)%3))
	require.NoError(t, err)
	require.NoError(t, admin.DeleteTopic(callContext(t), topic))
	ended, err := admin.AwaitMoves(callContext(t), started)
	if t.Logf("the move is %s", ended[0].State); err != nil {
		require.ErrorIs(t, err, client.ErrCannotMove)
		require.Contains(t, ended[0].Message, "the topic was deleted")
	}
	require.Equal(t, "TOPIC_NOT_FOUND", harness.Reason(writer.Wait()))

	c.CreateTopic(topic, 1, nil)
	offset, err := produce(callContext(t), c.Nodes[0], topic, 0, "new", streamhousev1.Acks_ACKS_DURABLE)
	require.NoError(t, err)
	require.Zero(t, offset)
}
