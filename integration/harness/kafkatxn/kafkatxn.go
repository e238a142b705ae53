// Package kafkatxn opens transactions with a Kafka client. It is separate from package harness, so that the modules that
// use the harness do not depend on that client.
package kafkatxn

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Open starts a Kafka producer with a transactional id, and writes one record to each of the given partitions
// of a topic in a transaction that it leaves open. The transaction timeout is 30 minutes unless opts set another.
func Open(tb testing.TB, kafkaAddrs []string, id, topic string, partitions []int32, opts ...kgo.Opt) *kgo.Client {
	tb.Helper()
	producer, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(kafkaAddrs...), kgo.TransactionalID(id), kgo.TransactionTimeout(30 * time.Minute),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}, opts...)...)
	require.NoError(tb, err)
	tb.Cleanup(producer.Close)
	require.NoError(tb, producer.BeginTransaction())
	ctx, cancel := context.WithTimeout(tb.Context(), time.Minute)
	defer cancel()
	var records []*kgo.Record
	for _, p := range partitions {
		records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte(id)})
	}
	require.NoError(tb, producer.ProduceSync(ctx, records...).FirstErr())
	return producer
}
