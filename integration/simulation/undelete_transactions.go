package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/integration/simulation/trash"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// undeleteTransactionTimeout leaves a transaction the time for a deletion and a restore.
const undeleteTransactionTimeout = 2 * time.Second

// undeleteTransactor writes Kafka transactions to the names of an undelete run. The operators rarely hit an open
// transaction, so it also deletes and restores the topic that it is writing to.
type undeleteTransactor struct {
	x        *undeleteRun
	protocol kafka.Protocol
	r        *rand.Rand
	// producer is nil until init is called, and after close.
	producer *kafka.Producer
	// to is the partition of the next write.
	to history.Partition
}

// run writes transactions until the operators stop.
func (t *undeleteTransactor) run(ctx context.Context) {
	defer t.close(ctx)
	_ = pause.For(ctx, time.Until(t.x.operatorsFrom))
	for t.choosePartition(); !t.x.stopOperators.Load() && !t.x.stopping(ctx); think(ctx, t.r, 150*time.Millisecond) {
		if err := t.transact(ctx); err != nil {
			t.x.trace.Event(t.name(), "replacing the producer, which aborts its transaction: %v", err)
			t.close(ctx)
			t.choosePartition()
		}
	}
}

func (t *undeleteTransactor) name() string { return fmt.Sprintf("transactor-v%d", t.protocol) }

func (t *undeleteTransactor) choosePartition() {
	t.to = history.Partition{Topic: trash.Names[t.r.IntN(len(trash.Names))], Number: t.r.Int32N(trash.Partitions)}
}

func (t *undeleteTransactor) init(ctx context.Context) error {
	t.producer = kafka.NewProducer(kafka.NewClient(t.x.kafkaConfig(t.name(), t.r)), t.protocol, t.name(), undeleteTransactionTimeout)
	return t.producer.Init(ctx)
}

func (t *undeleteTransactor) close(ctx context.Context) {
	if t.producer != nil {
		t.producer.Close(ctx)
		t.producer = nil
	}
}

// transact writes one transaction. After an error, the producer must be replaced.
func (t *undeleteTransactor) transact(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*operatorTimeout)
	defer cancel()
	if t.producer == nil {
		if err := t.init(ctx); err != nil {
			return err
		}
	}
	open := new(trash.Transaction)
	for range 1 + t.r.IntN(3) {
		if err := t.send(ctx, open); err != nil {
			return err
		}
		switch t.r.IntN(8) {
		case 0:
			_ = t.restoreAs(ctx, trash.Names[t.r.IntN(len(trash.Names))]) // the transaction continues in any case
		case 1, 2:
			t.choosePartition()
		}
	}
	if t.r.IntN(5) == 0 {
		return t.producer.End(ctx, false)
	}
	return t.commit(ctx, open)
}

func (t *undeleteTransactor) send(ctx context.Context, open *trash.Transaction) error {
	return t.x.workload.WriteIn(open, t.to.Topic, t.to.Number, func(value string) (int64, bool, error) {
		before := t.producer.Retries
		offset, err := t.producer.Send(ctx, history.Write{Partition: t.to, Value: value})
		return offset, t.producer.Retries > before, err
	})
}

func (t *undeleteTransactor) commit(ctx context.Context, open *trash.Transaction) error {
	return t.x.workload.Commit(open, func() error { return t.producer.End(ctx, true) })
}

// restoreAs deletes the topic of the last write, restores it under a name, and sends the next writes there.
func (t *undeleteTransactor) restoreAs(ctx context.Context, name string) error {
	topics := topicsOf(t.x.c.Metadata())
	i := slices.IndexFunc(topics, func(o trash.Topic) bool { return o.Name == t.to.Topic && o.Expires.IsZero() })
	if i < 0 {
		return errors.New("the topic is already deleted")
	}
	if err := errors.Join(t.x.workload.Delete(ctx, t.to.Topic), t.x.workload.Restore(ctx, topics[i], name, true)); err != nil {
		return err
	}
	t.x.mover.count(openRestores)
	t.to.Topic = name
	return nil
}
