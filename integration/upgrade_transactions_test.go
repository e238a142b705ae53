package integration_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// transactionalTopic is created by an earlier release, and gets transactions after the upgrade.
type transactionalTopic struct {
	cluster  *harness.Cluster
	producer *client.AtomicProducer
	// committed lists the values that each partition must show, in order.
	committed []string
}

const (
	transactionalTopicName  = "transfers"
	transactionalPartitions = 3
)

func newTransactionalTopic(t *testing.T, c *harness.Cluster) *transactionalTopic {
	t.Helper()
	c.CreateTopic(transactionalTopicName, transactionalPartitions, map[string]string{"retention.ms": "-1"})
	cl := c.Client(client.Config{})
	atomic, err := client.NewAtomicProducer(cl, client.AtomicProducerConfig{TransactionalID: "native", Partitioner: client.Manual})
	require.NoError(t, err)
	tt := &transactionalTopic{cluster: c, producer: atomic, committed: []string{"plain"}}
	plain, err := client.NewProducer(cl, client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(t, err)
	require.NoError(t, plain.ProduceSync(callContext(t), tt.records("plain")...))
	require.NoError(t, plain.Close(callContext(t)))
	return tt
}

func (tt *transactionalTopic) records(value string) (records []*client.Record) {
	for p := range int32(transactionalPartitions) {
		records = append(records, &client.Record{Topic: transactionalTopicName, Partition: p, Value: []byte(value)})
	}
	return records
}

// requireRejected checks that the cluster does not run transactions yet.
func (tt *transactionalTopic) requireRejected(t *testing.T) {
	t.Helper()
	require.ErrorIs(t, tt.producer.Produce(callContext(t), tt.records("too early")...), client.ErrFeatureLevelTooLow)
}

func (tt *transactionalTopic) runNative(t *testing.T) {
	t.Helper()
	require.NoError(t, tt.producer.Produce(callContext(t), tt.records("native")...))
	tt.committed = append(tt.committed, "native")
}

// runKafka aborts one transaction and commits another.
func (tt *transactionalTopic) runKafka(t *testing.T, addrs []string, opts ...kgo.Opt) {
	t.Helper()
	cl := newKafkaClient(t, addrs, append(opts, kgo.TransactionalID("kafka"))...)
	for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		value := map[kgo.TransactionEndTry]string{kgo.TryAbort: "aborted", kgo.TryCommit: "kafka"}[commit]
		require.NoError(t, cl.BeginTransaction())
		for p := range int32(transactionalPartitions) {
			require.NoError(t, cl.ProduceSync(callContext(t), &kgo.Record{Topic: transactionalTopicName, Partition: p, Value: []byte(value)}).FirstErr())
		}
		require.NoError(t, cl.EndTransaction(callContext(t), commit))
	}
	tt.committed = append(tt.committed, "kafka")
}

// verify checks that a consumer gets exactly the committed records.
func (tt *transactionalTopic) verify(t *testing.T) {
	t.Helper()
	consumer, err := client.NewConsumer(tt.cluster.Client(client.Config{}), client.ConsumerConfig{Topics: []string{transactionalTopicName}})
	require.NoError(t, err)
	var got [transactionalPartitions][]string
	for n := 0; n < transactionalPartitions*len(tt.committed); {
		records, err := consumer.Poll(callContext(t))
		require.NoError(t, err)
		for _, r := range records {
			got[r.Partition] = append(got[r.Partition], string(r.Value))
		}
		n += len(records)
	}
	require.NoError(t, consumer.Close(callContext(t)))
	for _, values := range got {
		require.Equal(t, tt.committed, values)
	}
}
