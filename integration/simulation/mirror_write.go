package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
)

// trimmedPartition is the partition whose oldest records the source deletes.
var trimmedPartition = orders[1]

// initialTrim is the log start offset of trimmedPartition when the mirror is created. It is inside a batch.
const initialTrim = 2

// newWrites records that a batch with unique values is about to be sent to one of the clusters.
func (x *mirrorRun) newWrites(to *sim, p history.Partition, records int, transactional bool) (batch []*history.MirrorWrite) {
	side := "source"
	if to == x.sim {
		side = "local"
	}
	for range records {
		id := x.ids.Add(1)
		w := history.Write{Partition: p, Key: fmt.Sprint("key-", id%23), Value: fmt.Sprint(side, "#", id)}
		batch = append(batch, &history.MirrorWrite{Write: w, Local: to == x.sim, Transactional: transactional})
	}
	x.log.Send(batch)
	return batch
}

// writeOnce sends one batch without a producer id through a node of a cluster, and returns the offset after it.
func (x *mirrorRun) writeOnce(ctx context.Context, to *sim, node int, p history.Partition, records int, acks streamhousev1.Acks) (int64, error) {
	batch := x.newWrites(to, p, records, false)
	req := &streamhousev1.ProduceBatchRequest{Topic: p.Topic, Partition: &p.Number, Acks: acks}
	for _, w := range batch {
		req.Records = append(req.Records, &streamhousev1.Record{Key: []byte(w.Key), Value: []byte(w.Value)})
	}
	promoted := x.promoted.Load()
	resp, err := to.clients[node].ProduceBatch(ctx, req)
	switch why := errorReason(err); {
	case err == nil:
		base := resp.GetBatches()[0].GetBaseOffset()
		x.trace.Event("writer", "%s and %d more are at offset %d of %s", batch[0].Value, records-1, base, p)
		x.log.Store(batch, base)
		x.log.Commit(batch)
		return base + int64(records), nil
	case why == "TOPIC_MIRRORED" && promoted:
		x.h.WrongError("a writer after the promotion", p, err)
	case why == "TOPIC_MIRRORED" || why == "TOPIC_PROMOTING":
		x.mover.count(rejectedWrites)
		x.log.Fail(batch)
	case notWrittenReasons[why]:
		x.log.Fail(batch)
	}
	return 0, err
}

// writeRepeatedly writes to a cluster until its workload stops. At the copy, it starts long before the promotion.
func (x *mirrorRun) writeRepeatedly(ctx context.Context, to *sim, r *rand.Rand) {
	for !to.stopping(ctx) {
		acks := streamhousev1.Acks_ACKS_UNSPECIFIED
		if to == x.sim && r.IntN(3) == 0 {
			acks = streamhousev1.Acks_ACKS_DURABLE
		}
		attemptCtx, cancel := context.WithTimeout(ctx, time.Second)
		_, err := x.writeOnce(attemptCtx, to, r.IntN(len(to.clients)), writerPartitions[r.IntN(len(writerPartitions))], 1+r.IntN(4), acks)
		cancel()
		if err == nil && to == x.sim {
			x.mover.count(promotedWrites)
		}
		think(ctx, r, 60*time.Millisecond)
	}
}

// writeDurably uploads a batch in each of the partitions.
func (x *mirrorRun) writeDurably(ctx context.Context, to *sim, records int, partitions ...history.Partition) error {
	var writers clientGroup
	for _, p := range partitions {
		writers.run(p.String(), func() error {
			return retryHealed(ctx, "write", func(ctx context.Context) error {
				_, err := x.writeOnce(ctx, to, 0, p, records, streamhousev1.Acks_ACKS_DURABLE)
				return err
			})
		})
	}
	return writers.await()
}

// writeEverywhere checks that every partition of the copy accepts and uploads records.
func (x *mirrorRun) writeEverywhere(ctx context.Context) error {
	return x.writeDurably(ctx, x.sim, 1, transactionPartitions...)
}

// fillSource gives the source the records with which the mirror starts. One partition of invoices always stays empty.
func (x *mirrorRun) fillSource(ctx context.Context) error {
	if err := x.writeDurably(ctx, x.source, 2*initialTrim, writerPartitions...); err != nil {
		return err
	}
	c := kafka.NewClient(x.source.kafkaConfig("trims", x.rand(590)))
	defer c.Close(ctx)
	x.trimmed.Store(initialTrim)
	return retryHealed(ctx, "trim the source", func(ctx context.Context) error { return c.DeleteRecords(ctx, trimmedPartition, initialTrim) })
}

// trimRepeatedly deletes records at the source, but only copied ones, so that the mirror must never report a gap.
func (x *mirrorRun) trimRepeatedly(ctx context.Context, r *rand.Rand) {
	c := kafka.NewClient(x.source.kafkaConfig("trims", r))
	defer c.Close(ctx)
	for ; !x.source.stopping(ctx); think(ctx, r, 700*time.Millisecond) {
		start := copyEnds(x.c.Metadata())[trimmedPartition].Mirrored - 7*r.Int64N(3)
		if start > x.trimmed.Load() {
			x.trimmed.Store(start)
			attemptCtx, cancel := context.WithTimeout(ctx, time.Second)
			x.trace.Event("trims", "delete the records below offset %d: %v", start, c.DeleteRecords(attemptCtx, trimmedPartition, start))
			cancel()
		}
	}
}

// transactRepeatedly commits and aborts Kafka transactions in a cluster until its workload stops.
func (x *mirrorRun) transactRepeatedly(ctx context.Context, to *sim, r *rand.Rand) {
	c := kafka.NewClient(to.kafkaConfig("transactions", r))
	defer c.Close(ctx)
	for ; !to.stopping(ctx); think(ctx, r, 200*time.Millisecond) {
		_ = x.transact(ctx, to, c, r, r.IntN(3) > 0) // the log has the outcome
	}
}

// transact runs one transaction with a new instance, which aborts whatever its predecessor has left open.
func (x *mirrorRun) transact(ctx context.Context, to *sim, c *kafka.Client, r *rand.Rand, commit bool) error {
	ctx, cancel := context.WithTimeout(ctx, 2*transactionTimeout)
	defer cancel()
	producer := kafka.NewProducer(c, kafka.V2, "writer", transactionTimeout)
	if err := producer.Init(ctx); err != nil {
		return err
	}
	var all []*history.MirrorWrite
	for range 1 + r.IntN(3) {
		batch := x.newWrites(to, writerPartitions[r.IntN(len(writerPartitions))], 2, true)
		all = append(all, batch...)
		base, err := producer.Send(ctx, batch[0].Write, batch[1].Write)
		if err != nil {
			x.log.Fail(all)
			return err
		}
		x.trace.Event("writer", "%s and 1 more are at offset %d of %s, commit: %t", batch[0].Value, base, batch[0].Partition, commit)
		x.log.Store(batch, base)
		think(ctx, r, 50*time.Millisecond)
	}
	err := producer.End(ctx, commit)
	if !commit {
		x.log.Fail(all)
		x.mover.count(aborts)
	} else if err == nil {
		x.log.Commit(all)
		x.mover.count(commits)
	}
	return err
}
