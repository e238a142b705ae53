package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// stallTime is long enough for a worker of the pipeline to lose its partitions, and shorter than transactionTimeout.
const stallTime = kafka.RebalanceTimeout + 600*time.Millisecond

// invoice returns the output for an input. Its value is unique, because each attempt has its own transaction.
func invoice(transaction string, in history.Record) history.Write {
	return history.Write{Partition: invoices[in.Offset%2], Key: "k", Value: transaction + "<" + in.Value, Input: in.Value}
}

// kafkaWorker is a worker of the pipeline that works like a task of Kafka Streams (KIP-447). It has its own transactional
// id, so only the group's generation and the pending offsets keep two workers from processing the same input.
type kafkaWorker struct {
	x        *transactionRun
	r        *rand.Rand
	name     string
	member   *kafka.Member
	producer *kafkaInstance

	joined bool
	owned  []int32
	// positions is nil if the worker must rewind to the committed offsets.
	positions map[int32]int64
}

func (x *transactionRun) kafkaWorker(protocol kafka.Protocol) func(context.Context, string, *rand.Rand) error {
	return func(ctx context.Context, name string, r *rand.Rand) (err error) {
		w := &kafkaWorker{
			x: x, r: r, name: name, producer: x.newKafkaInstance(ctx, name, protocol, r),
			member: kafka.NewMember(x.kafkaClient(name, r), x.group(), ordersTopic, int32(len(orders))),
		}
		for !x.stopping(ctx) && !errors.Is(err, kafka.ErrProtocol) {
			if w.producer.broken {
				w.producer.Close(ctx)
				w.producer = x.newKafkaInstance(ctx, name, protocol, r)
				continue
			}
			err = w.poll(ctx)
			_ = pause.For(ctx, kafka.RebalanceTimeout/2+time.Duration(r.IntN(100))*time.Millisecond)
		}
		w.producer.Close(ctx)
		w.member.Close(ctx)
		return protocolError(err)
	}
}

// protocolError returns err if no fault can explain it, and nil otherwise.
func protocolError(err error) error {
	if errors.Is(err, kafka.ErrProtocol) {
		return err
	}
	return nil
}

// poll keeps the worker in its group, and processes the new inputs in one transaction.
func (w *kafkaWorker) poll(ctx context.Context) error {
	if err := w.prepare(ctx); err != nil {
		return err
	}
	if !w.x.stopWriters.Load() && w.r.IntN(2) == 0 {
		return nil // fewer and larger transactions cost less CPU time
	}
	var inputs []history.Record
	for _, number := range w.owned {
		page, err := w.x.fetch(ctx, w.member.Client, "", orders[number], w.positions[number], pageBytes)
		if err := protocolError(err); err != nil {
			return err
		}
		inputs, w.positions[number] = append(inputs, page.Records...), max(w.positions[number], page.Next)
	}
	if len(inputs) > 0 && !w.transform(ctx, inputs) {
		w.positions = nil
	}
	return nil
}

// prepare joins the group and fetches the committed offsets, as far as necessary.
func (w *kafkaWorker) prepare(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, maxBlock)
	defer cancel()
	if !w.joined || w.x.rebalance.Swap(false) || w.member.Heartbeat(ctx) != nil {
		w.owned, err = w.member.Join(ctx)
		w.x.trace.Event(w.name, "joined and owns %v: %v", w.owned, err)
		if w.joined, w.positions = err == nil, nil; err != nil {
			return err
		}
		w.x.count(rebalances)
	}
	if w.positions == nil && len(w.owned) > 0 {
		w.positions, err = w.x.stableOffsets(ctx, w.member.Client, w.owned...)
		w.x.trace.Event(w.name, "starts at %v: %v", w.positions, err)
	}
	return err
}

// transform reports whether it has committed the outputs and the worker's positions.
func (w *kafkaWorker) transform(ctx context.Context, inputs []history.Record) bool {
	t := w.producer.begin()
	t.Read(inputs...)
	batches := make([][]history.Write, len(invoices))
	for _, in := range inputs {
		out := invoice(t.name, in)
		batches[out.Partition.Number] = append(batches[out.Partition.Number], out)
	}
	var err error
	for _, batch := range batches {
		if err == nil && len(batch) > 0 {
			err = t.send(ctx, batch)
		}
	}
	fate := w.r.IntN(12)
	if w.x.stopWriters.Load() {
		fate = -1 // the run is waiting for the pipeline to catch up
	}
	if err == nil && fate == 0 {
		w.stall(ctx) // the group must reject the offsets
	}
	if err == nil {
		offsetsCtx, cancel := context.WithTimeout(ctx, maxBlock)
		err = w.producer.SendOffsets(offsetsCtx, w.member, w.positions)
		cancel()
	}
	switch {
	case err != nil:
		t.abort(ctx, fmt.Errorf("send the outputs and offsets: %w", err))
		return false
	case fate == 1, fate == 2:
		w.stall(ctx) // the next owner must wait for the outcome
	case fate == 3, fate == 4:
		t.abort(ctx, errAborted)
		return false
	}
	return t.commit(ctx)
}

// stall makes the worker miss a rebalance.
func (w *kafkaWorker) stall(ctx context.Context) {
	w.x.trace.Event(w.name, "stalls")
	w.x.rebalance.Store(true)
	_ = pause.For(ctx, stallTime)
}

// stableOffsets returns the offsets at which the pipeline continues, once no transaction has pending offsets.
func (x *transactionRun) stableOffsets(ctx context.Context, c *kafka.Client, numbers ...int32) (map[int32]int64, error) {
	ops := make(map[int32]*history.GroupOffset)
	for _, number := range numbers {
		ops[number] = x.h.GroupOffset(orders[number], true)
	}
	offsets, err := c.StableOffsets(ctx, x.group(), ordersTopic, numbers)
	for number, offset := range offsets {
		ops[number].OK(offset)
		offsets[number] = max(offset, 0)
	}
	return offsets, err
}
