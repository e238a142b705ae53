package matrix_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// goClient is a Go client that runs the transact command inside the test, in the release that go.mod names. The drivers
// of these clients cannot run it, because they must compile against releases with other transaction APIs or none.
type goClient interface {
	// newProducer returns a producer that has initialized the transactional id, which is the name of the topic.
	newProducer(t *testing.T, bootstrap, topic string) goProducer
	readCommitted(t *testing.T, bootstrap, topic string, count int) []record
}

type goProducer struct {
	// write begins a transaction, writes the records, and sends the offset 1 of the partition.
	write func(keys []string, partition int32)
	end   func(commit bool) error
}

func inProcess(c goClient) transactor {
	return func(t *testing.T, bootstrap, topic string, count int, steps ...string) output {
		t.Helper()
		out := output{failed: make(map[string]string)}
		producer := c.newProducer(t, bootstrap, topic)
		for partition, step := range steps {
			action, name, _ := strings.Cut(step, ":")
			producer.write(keys(recordsPerTransaction, name), int32(partition))
			end := producer.end
			if action == "fence" {
				producer = c.newProducer(t, bootstrap, topic)
			}
			err := end(action != "abort")
			if err == nil {
				out.acked = append(out.acked, name)
				continue
			}
			if out.failed[name] = err.Error(); action != "fence" {
				break
			}
		}
		out.records = c.readCommitted(t, bootstrap, topic, count)
		return out
	}
}

type saramaClient struct{}

func (saramaClient) newProducer(t *testing.T, bootstrap, topic string) goProducer {
	t.Helper()
	cfg := sarama.NewConfig()
	cfg.Producer.Transaction.ID, cfg.Producer.Return.Successes = topic, true
	cfg.Producer.Idempotent, cfg.Producer.RequiredAcks, cfg.Net.MaxOpenRequests = true, sarama.WaitForAll, 1 // sarama requires these
	p, err := sarama.NewSyncProducer([]string{bootstrap}, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })
	return goProducer{
		write: func(keys []string, partition int32) {
			require.NoError(t, p.BeginTxn())
			var messages []*sarama.ProducerMessage
			for _, key := range keys {
				messages = append(messages, &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(valueOf(key))})
			}
			require.NoError(t, p.SendMessages(messages))
			require.NoError(t, p.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{topic: {{Partition: partition, Offset: 1, LeaderEpoch: -1}}}, topic))
		},
		end: func(commit bool) error {
			if commit {
				return p.CommitTxn()
			}
			return p.AbortTxn()
		},
	}
}

func (saramaClient) readCommitted(t *testing.T, bootstrap, topic string, count int) []record {
	t.Helper()
	cfg := sarama.NewConfig()
	cfg.Consumer.IsolationLevel = sarama.ReadCommitted
	consumer, err := sarama.NewConsumer([]string{bootstrap}, cfg)
	require.NoError(t, err)
	defer func() { require.NoError(t, consumer.Close()) }()
	partitions, err := consumer.Partitions(topic)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	read := make(chan record)
	for _, partition := range partitions {
		pc, err := consumer.ConsumePartition(topic, partition, sarama.OffsetOldest)
		require.NoError(t, err)
		defer pc.AsyncClose()
		go func() {
			for m := range pc.Messages() {
				select {
				case read <- record{partition: m.Partition, offset: m.Offset, key: string(m.Key), value: string(m.Value)}:
				case <-ctx.Done():
				}
			}
		}()
	}
	var records []record
	for len(records) < count {
		select {
		case r := <-read:
			records = append(records, r)
		case <-ctx.Done():
			t.Fatalf("sarama has read only %v", keysOf(records))
		}
	}
	return records
}

// franzClient is franz-go with additional options. By default, it uses the new transaction protocol.
type franzClient struct{ opts []kgo.Opt }

var franzOldProtocol = franzClient{opts: []kgo.Opt{kgo.MaxVersions(kversion.V3_9_0())}}

func (c franzClient) newClient(t *testing.T, bootstrap string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(append(opts, kgo.SeedBrokers(bootstrap)), c.opts...)...)
	require.NoError(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func (c franzClient) newProducer(t *testing.T, bootstrap, topic string) goProducer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	cl := c.newClient(t, bootstrap, kgo.TransactionalID(topic))
	_, _, err := cl.ProducerID(ctx)
	require.NoError(t, err)
	return goProducer{
		write: func(keys []string, _ int32) {
			require.NoError(t, cl.BeginTransaction())
			require.NoError(t, cl.ProduceSync(ctx, franzRecords(topic, keys)...).FirstErr())
		},
		end: func(commit bool) error { return cl.EndTransaction(ctx, kgo.TransactionEndTry(commit)) },
	}
}

func (c franzClient) readCommitted(t *testing.T, bootstrap, topic string, count int) []record {
	t.Helper()
	cl := c.newClient(t, bootstrap, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	return poll(t.Context(), t, cl, count)
}

// checkGroupTransactions copies records from one topic to another as a member of a group, and aborts the first attempt.
func (c franzClient) checkGroupTransactions(t *testing.T, in, out topic) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	want := keys(recordsPerTransaction, "A")
	require.NoError(t, c.newClient(t, in.direct).ProduceSync(ctx, franzRecords(in.name, want)...).FirstErr())
	session, err := kgo.NewGroupTransactSession(append([]kgo.Opt{
		kgo.SeedBrokers(in.direct), kgo.TransactionalID(in.name), kgo.ConsumerGroup(in.name), kgo.ConsumeTopics(in.name),
	}, c.opts...)...)
	require.NoError(t, err)
	defer session.Close()
	attempt := func(end kgo.TransactionEndTry) {
		read := keysOf(poll(ctx, t, session.Client(), len(want)))
		require.NoError(t, session.Begin())
		require.NoError(t, session.ProduceSync(ctx, franzRecords(out.name, read)...).FirstErr())
		committed, err := session.End(ctx, end)
		require.NoError(t, err)
		require.Equal(t, bool(end), committed)
	}
	attempt(kgo.TryAbort)
	require.Empty(t, out.readCommitted(t))
	attempt(kgo.TryCommit)
	require.ElementsMatch(t, want, keysOf(out.readCommitted(t)))
	require.Equal(t, map[int32]int64{0: recordsPerTransaction}, in.committed(t, in.name))
}

func franzRecords(topic string, keys []string) []*kgo.Record {
	var records []*kgo.Record
	for _, key := range keys {
		records = append(records, &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(valueOf(key))})
	}
	return records
}

// poll reads at least count records.
func poll(ctx context.Context, t *testing.T, cl *kgo.Client, count int) []record {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var records []record
	for len(records) < count {
		fetches := cl.PollFetches(ctx)
		require.NoError(t, fetches.Err(), "franz-go has read only %v", keysOf(records))
		fetches.EachRecord(func(r *kgo.Record) { records = append(records, recordOf(r)) })
	}
	return records
}
