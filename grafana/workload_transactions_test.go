package grafana_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	steadyID    = "steady"
	abandonedID = "abandoned"
)

// transactionLoad runs transactions with a Kafka client, because the Go client cannot leave one open.
type transactionLoad struct {
	addrs []string
	// steady is the producer of commitOrAbort, or nil. started counts its transactions.
	steady  *kgo.Client
	started int
}

func (l *transactionLoad) newProducer(id string, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts,
		kgo.SeedBrokers(l.addrs...), kgo.DialTLSConfig(harness.ClientTLS()), kgo.TransactionalID(id), kgo.DefaultProduceTopic("orders"))...)
}

// begin starts a transaction and writes a record in it.
func begin(ctx context.Context, producer *kgo.Client) error {
	if err := producer.BeginTransaction(); err != nil {
		return err
	}
	return producer.ProduceSync(ctx, &kgo.Record{Value: make([]byte, 200)}).FirstErr()
}

// commitOrAbort runs one transaction, and aborts every fourth. After an error, the next call uses a new producer.
func (l *transactionLoad) commitOrAbort(ctx context.Context) {
	if l.steady == nil {
		producer, err := l.newProducer(steadyID)
		if err != nil {
			return
		}
		l.steady = producer
	}
	l.started++
	if begin(ctx, l.steady) != nil || l.steady.EndTransaction(ctx, l.started%4 != 0) != nil {
		l.close()
	}
}

// abandon leaves a transaction open until the next call, whose producer fences this one.
func (l *transactionLoad) abandon(ctx context.Context) {
	if producer, err := l.newProducer(abandonedID); err == nil {
		_ = begin(ctx, producer)
		producer.Close()
	}
}

func (l *transactionLoad) close() {
	if l.steady != nil {
		l.steady.Close()
		l.steady = nil
	}
}

// abortOpen takes over both transactional ids. That aborts their open transactions and waits for all markers, so the
// ends of the partitions no longer change.
func (l *transactionLoad) abortOpen(t *testing.T) {
	t.Helper()
	for _, id := range []string{steadyID, abandonedID} {
		producer, err := l.newProducer(id)
		require.NoError(t, err)
		_, _, err = producer.ProducerID(t.Context())
		producer.Close()
		require.NoError(t, err)
	}
}
