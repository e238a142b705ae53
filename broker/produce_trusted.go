package broker

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

// TrustedOverheadBytes is by how much a record of the node itself may exceed the limit of its topic. It leaves room for the
// headers that the node adds to a client's record, and is less than a request may exceed a record.
const TrustedOverheadBytes = 8 << 10

// WriteTrusted stores records of the node itself as one batch, with the current time. It applies the topic's rules for
// sizes and keys, but checks no permission, quota or schema.
func (b *Broker) WriteTrusted(ctx context.Context, ref locate.PartitionRef, records []record.Record) error {
	return b.writeTrusted(ctx, ref, records, false)
}

// RewriteTrusted is like WriteTrusted for records that the caller is about to delete at their old offsets. It keeps
// their timestamps, and waits for their upload.
func (b *Broker) RewriteTrusted(ctx context.Context, ref locate.PartitionRef, records []record.Record) error {
	return b.writeTrusted(ctx, ref, records, true)
}

func (b *Broker) writeTrusted(ctx context.Context, ref locate.PartitionRef, records []record.Record, again bool) error {
	nowMs := clustertime.Now().UnixMilli()
	limit, compacted := b.maxRecordBytes(ref.Topic)+TrustedOverheadBytes, ref.Topic.EffectiveConfig().Compacted
	if again { // The limit may have been lowered since.
		limit = math.MaxInt32
	}
	stats := record.Stats{Records: int32(len(records)), OldestMs: math.MaxInt64}
	bl := record.NewBuilder(record.BuilderConfig{ProducerID: -1, ProducerEpoch: share.MovedEpoch, KeepEpoch: again})
	for _, r := range records {
		if !again {
			r.TimestampMs = nowMs
		}
		stats.OldestMs, stats.NewestMs = min(stats.OldestMs, r.TimestampMs), max(stats.NewestMs, r.TimestampMs)
		bytes, err := b.checkRecord(&r, ref.Topic, limit, compacted)
		if err != nil {
			return err
		}
		bl.Append(r)
		stats.PayloadBytes += int64(bytes)
	}
	batch, err := bl.Build()
	if err != nil {
		return fmt.Errorf("build a batch: %w", err)
	}
	planned := &plannedWrite{durable: again, batchEpoch: batchLeaderEpoch(b.meta.View())}
	if err := planned.add(ref, batch, stats, nowMs); err != nil {
		return err
	}
	b.append(ctx, planned)
	_, err = planned.outcome()
	return err
}

// WriteRedriven stores the jobs of dead letters as one batch that only the given queue delivers. Letters can be forged, so the
// caller's permission and the topic's validation apply. A job keeps its timestamp, unless the topic would reject its age.
//
// The write is durable. A recovery could otherwise restore the progress of the redrive without the jobs.
func (b *Broker) WriteRedriven(ctx context.Context, ref locate.PartitionRef, queue string, records []record.Record) error {
	if err := b.auth.Authorize(ctx, access.Write, access.Topic(ref.Topic.Name)); err != nil {
		return err
	}
	nowMs, config := clustertime.Now().UnixMilli(), ref.Topic.EffectiveConfig()
	planned := &plannedWrite{durable: true, batchEpoch: batchLeaderEpoch(b.meta.View()), client: auth.ClientRow(ctx)}
	inspector := b.beginValidation(ctx, planned, ref.Topic)
	stats := record.Stats{Records: int32(len(records)), OldestMs: math.MaxInt64}
	bl := record.NewBuilder(record.BuilderConfig{ProducerID: -1, ProducerEpoch: share.RedriveEpoch, KeepEpoch: true})
	for i, r := range records {
		if r.TimestampMs < 0 || config.TimestampBeforeMs != fsm.Unlimited && nowMs-r.TimestampMs > config.TimestampBeforeMs {
			r.TimestampMs = nowMs
		}
		bytes, err := b.checkRecord(&r, ref.Topic, b.maxRecordBytes(ref.Topic), config.Compacted)
		if err != nil {
			return err
		}
		if inspector != nil {
			planned.validator.InspectRecord(int32(i), &r) //nolint:contextcheck // beginValidation has passed the context
		}
		r.Headers = append(slices.Clip(r.Headers), record.Header{Key: share.RedriveHeader, Value: []byte(queue)})
		bl.Append(r)
		stats.PayloadBytes += int64(bytes + len(share.RedriveHeader) + len(queue))
		stats.OldestMs, stats.NewestMs = min(stats.OldestMs, r.TimestampMs), max(stats.NewestMs, r.TimestampMs)
	}
	batch, err := bl.Build()
	if err != nil {
		return reason.Invalid("records", "%s", err)
	}
	if inspector != nil {
		if err := b.endValidation(planned, ref, batch); err != nil {
			return err
		}
	}
	if err := planned.add(ref, batch, stats, nowMs); err != nil {
		return err
	}
	b.auth.Charge(ctx, access.ProduceBytes, len(batch))
	b.append(ctx, planned)
	_, err = planned.outcome()
	return err
}
