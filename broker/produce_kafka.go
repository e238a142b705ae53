package broker

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// planKafkaBatch validates and normalizes the batch of a Kafka client, and adds it to a write.
func (b *Broker) planKafkaBatch(ctx context.Context, planned *plannedWrite, ref locate.PartitionRef, batch record.Batch, nowMs int64) error {
	c := ref.Topic.EffectiveConfig()
	rules := record.KafkaRules{
		MaxMessageBytes: b.maxRecordBytes(ref.Topic), MaxBatchBytes: b.cfg.MaxRequestBytes, RequireKeys: c.Compacted, AppendTime: c.AppendTime,
		MinTimestampMs: math.MinInt64, MaxTimestampMs: math.MaxInt64, Inspector: b.beginValidation(ctx, planned, ref.Topic),
	}
	if c.TimestampBeforeMs != fsm.Unlimited {
		rules.MinTimestampMs = nowMs - c.TimestampBeforeMs
	}
	if c.TimestampAfterMs != fsm.Unlimited {
		rules.MaxTimestampMs = nowMs + min(c.TimestampAfterMs, math.MaxInt64-nowMs)
	}
	normalized, stats, err := batch.Normalize(rules)
	if tooLarge, ok := errors.AsType[*record.TooLargeError](err); ok {
		return b.kafkaBatchTooLarge(ref.Topic, len(batch), tooLarge)
	}
	if err != nil {
		return reason.Of(err)
	}
	if rules.Inspector != nil {
		if err := b.endValidation(planned, ref, normalized); err != nil {
			return err
		}
	}
	if c.AppendTime {
		normalized.SetAppendTime(nowMs)
	}
	if planned.rules == shard.TrackedRules && b.mayHaveWrittenElsewhere(ctx, ref, normalized) {
		planned.rules = shard.KafkaRules
	}
	planned.addBatch(ref, normalized, stats)
	if c.ConditionalAppend {
		planned.batches[len(planned.batches)-1].batch.ExpectedOffset, err = expectedBaseOffset(normalized)
	}
	return err
}

// mayHaveWrittenElsewhere reports whether the batches before this one may have been stored where the partition cannot know
// of them: before a recovery or an upgrade, in a deleted topic with the same name, or in another cluster.
func (b *Broker) mayHaveWrittenElsewhere(ctx context.Context, ref locate.PartitionRef, batch record.Batch) bool {
	id, view := batch.ProducerID(), b.meta.View()
	switch {
	case batch.BaseSequence() == 0:
		return false
	case id < view.NextProducerID():
		return id < max(view.FirstProducerID(), ref.Topic.FirstProducerID)
	}
	// Either another cluster has allocated the id, or this node's metadata lags. Only a first batch is worth a barrier.
	if local, ok := b.router.Local(ref.Partition.Shard); !ok || local.HasProducer(ref.Partition.ID, id) {
		return false
	}
	return b.meta.Barrier(ctx) == nil && id >= b.meta.View().NextProducerID()
}

// kafkaBatchTooLarge returns an error that names the setting to raise.
func (b *Broker) kafkaBatchTooLarge(t *fsm.Topic, sentBytes int, e *record.TooLargeError) error {
	message := fmt.Sprintf("the %s exceeds the node's --max-request-bytes of %d", e.What, e.Limit)
	if e.What == "record" {
		message = fmt.Sprintf("the batch is %d bytes as sent and contains a record of %d bytes; both exceed %s", sentBytes, e.Bytes, b.describeRecordLimit(t))
	}
	return &reason.Error{Reason: reason.RecordTooLarge, Message: message, Cause: e}
}
