package broker

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"strconv"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

const maxIdempotencyKeyBytes = 256

// Condition makes a Write conditional. The write must consist of Records for one partition.
type Condition struct {
	// ExpectedOffset is the offset that the first record must get. Otherwise no record is stored.
	ExpectedOffset int64
	// IdempotencyKey identifies the writer if the write has no Producer. A write with the same key, expected offset and
	// records as a stored one is a duplicate. The key may be empty.
	IdempotencyKey string
}

// planConditional validates a conditional write, and builds its only batch.
func (b *Broker) planConditional(ctx context.Context, planned *plannedWrite, w *Write) error {
	c := w.Condition
	switch {
	case w.Partition == AnyPartition:
		return reason.Invalid("partition", "must be set if expected_offset is set")
	case c.ExpectedOffset < 0:
		return reason.Invalid("expected_offset", "got %d; must not be negative", c.ExpectedOffset)
	case len(c.IdempotencyKey) > maxIdempotencyKeyBytes:
		return reason.Invalid("idempotency_key", "got %d bytes; the limit is %d", len(c.IdempotencyKey), maxIdempotencyKeyBytes)
	case c.IdempotencyKey != "" && w.Producer != nil:
		return reason.Invalid("idempotency_key", "must not be set if producer is set")
	}
	// The leader checks the level too, but a leader of an earlier release would ignore the condition.
	if level := b.meta.View().FeatureLevel(); level < fsm.FeatureLevelTransactions {
		return fsm.LevelTooLow("a conditional append", fsm.FeatureLevelTransactions, level)
	}
	write := *w
	if c.IdempotencyKey != "" {
		write.Producer = &Producer{ID: c.keyedProducerID(w.Records)}
	}
	if err := b.planRecords(ctx, planned, &write); err != nil {
		return err
	}
	planned.batches[0].batch.ExpectedOffset = new(c.ExpectedOffset)
	return nil
}

// keyedProducerID returns the id of a producer whose only batch is this write, so that the shard recognizes a retry as
// it does for any idempotent producer. The id ignores timestamps, because a node assigns new ones to each attempt. The
// derivation must not change, or a retry through a node of another release would be a conflict.
func (c *Condition) keyedProducerID(records []record.Record) int64 {
	h := sha256.New()
	var buf [binary.MaxVarintLen64]byte
	number := func(n int64) { _, _ = h.Write(binary.AppendVarint(buf[:0], n)) } // a hash never returns an error
	field := func(data []byte) {
		if data == nil {
			number(-1)
			return
		}
		number(int64(len(data)))
		_, _ = h.Write(data)
	}
	field([]byte(c.IdempotencyKey))
	number(c.ExpectedOffset)
	for i := range records {
		r := &records[i]
		field(r.Key)
		field(r.Value)
		number(int64(len(r.Headers)))
		for _, header := range r.Headers {
			field([]byte(header.Key))
			field(header.Value)
		}
	}
	return shard.FirstKeyedProducerID | int64(binary.BigEndian.Uint64(h.Sum(nil))>>2) //nolint:gosec // 62 bits fit
}

// conflictError returns the error for a batch whose condition did not hold.
func (p *partitionBatch) conflictError() *reason.Error {
	expected, end := *p.batch.ExpectedOffset, p.result.BaseOffset
	return reason.New(reason.OffsetConflict, "the write expected offset %d, but the log end offset of %s/%d is %d", expected, p.batch.Topic, p.number, end).
		With("expected_offset", strconv.FormatInt(expected, 10)).With("log_end_offset", strconv.FormatInt(end, 10))
}

// conditionMayHoldLater reports whether the batch was rejected because the partition has not reached the expected
// offset yet. An earlier attempt that is still in flight can then be stored later. Once the partition has passed the
// expected offset, no attempt can be.
func (p *partitionBatch) conditionMayHoldLater() bool {
	return p.result.Reason == reason.OffsetConflict && p.result.BaseOffset < *p.batch.ExpectedOffset
}
