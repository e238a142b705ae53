package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/storage/record"
)

// WriteTrusted stores records of the node itself as one batch, with the current time. It applies the topic's rules for
// sizes and keys, but checks no permission, quota or schema.
func (b *Broker) WriteTrusted(ctx context.Context, ref locate.PartitionRef, records []record.Record) error {
	nowMs := time.Now().UnixMilli()
	limit, compacted := b.maxRecordBytes(ref.Topic), ref.Topic.EffectiveConfig().Compacted
	stats := record.Stats{Records: int32(len(records)), OldestMs: nowMs, NewestMs: nowMs}
	bl := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	for _, r := range records {
		r.TimestampMs = nowMs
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
	planned := &plannedWrite{batchEpoch: batchLeaderEpoch(b.meta.View())}
	if err := planned.add(ref, batch, stats, nowMs); err != nil {
		return err
	}
	b.append(ctx, planned)
	_, err = planned.outcome()
	return err
}
