package simulation

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// transformNatively is a worker of the pipeline that uses client.Transactor. It sometimes leaves the group and returns,
// which rebalances the group.
func (x *transactionRun) transformNatively(ctx context.Context, name string, r *rand.Rand) error {
	c, err := x.c.Client(21, nil)
	if err != nil {
		return err
	}
	for err == nil && !x.stopping(ctx) {
		err = x.runTransactor(ctx, c, name, r)
	}
	return errors.Join(err, c.Close())
}

func (x *transactionRun) runTransactor(ctx context.Context, c *client.Client, name string, r *rand.Rand) error {
	transactor, err := client.NewTransactor(c, client.ConsumerConfig{
		Group: x.group(), Topics: []string{ordersTopic}, SessionTimeout: 2 * time.Second, FetchMaxWait: time.Second,
		Output: client.OutputConfig{Partitioner: client.Manual},
		OnAssigned: func(_ context.Context, partitions []client.TopicPartition) {
			x.trace.Event(name, "assigned %v", partitions)
			x.count(rebalances)
		},
	})
	if err != nil {
		return err
	}
	for !x.stopping(ctx) && (r.IntN(10) > 0 || x.stopWriters.Load()) {
		x.transactOnce(ctx, transactor, name, r)
		think(ctx, r, 400*time.Millisecond)
	}
	closeCtx, cancel := context.WithTimeout(ctx, nativeTimeout)
	defer cancel()
	x.trace.Event(name, "closed: %v", transactor.Close(closeCtx))
	return nil
}

func (x *transactionRun) transactOnce(ctx context.Context, transactor *client.Transactor, worker string, r *rand.Rand) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var t *history.Transaction
	err := transactor.Transact(ctx, func(in []client.Record, out *client.Output) error {
		if t != nil {
			t.Fail(errors.New("the function runs again"))
		}
		var name string
		t, name = x.begin(worker, nil)
		for _, rec := range in {
			input := history.Record{Offset: rec.Offset, Value: string(rec.Value)}
			x.h.ReadCommitted(worker, orders[rec.Partition], rec.Offset).OK(rec.Offset+1, []history.Record{input})
			w := invoice(name, input)
			t.Read(input)
			t.Write(w)
			out.Add(client.Record{Topic: w.Partition.Topic, Partition: w.Partition.Number, Key: []byte(w.Key), Value: []byte(w.Value)})
		}
		if r.IntN(10) == 0 {
			return errAborted
		}
		x.trace.Event(worker, "%s commits %d outputs", name, len(in))
		x.announceCommit(t, false)
		return nil
	})
	switch {
	case t == nil:
	case err == nil:
		t.OK()
	case errors.Is(err, client.ErrOutcomeUnknown):
		x.trace.Event(worker, "the outcome is unknown: %v", err)
		t.Unknown(err)
	default:
		x.trace.Event(worker, "aborted: %v", err)
		t.Fail(err)
	}
}
