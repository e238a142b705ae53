package httpapi

import (
	"context"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// writeRecords stores the records of a produce request, under the request's condition if it has one.
func (s *Server) writeRecords(ctx context.Context, in *produceInput, w broker.Write) ([]broker.StoredRecord, error) {
	switch {
	case in.ExpectedOffset.IsSet != in.Partition.IsSet:
		return nil, reason.Invalid("query", "expected_offset and partition must be set together")
	case !in.ExpectedOffset.IsSet && in.IdempotencyKey != "":
		return nil, reason.Invalid("idempotency_key", "requires expected_offset")
	case !in.ExpectedOffset.IsSet:
		return s.broker.WriteRecords(ctx, w)
	case in.Partition.Value < 0:
		return nil, reason.Invalid("partition", "got %d; must not be negative", in.Partition.Value)
	}
	w.Partition = in.Partition.Value
	for i, number := range w.Partitions {
		if number != broker.AnyPartition && number != w.Partition {
			return nil, reason.Invalid("records.partition", "the record at index %d names partition %d, but the condition is for partition %d", i, number, w.Partition)
		}
	}
	w.Condition = &broker.Condition{ExpectedOffset: in.ExpectedOffset.Value, IdempotencyKey: in.IdempotencyKey}
	written, err := s.broker.Write(ctx, &w)
	if err != nil {
		return nil, err
	}
	stored := make([]broker.StoredRecord, len(w.Records))
	for i := range stored {
		stored[i] = broker.StoredRecord{Partition: w.Partition, Offset: written[0].BaseOffset + int64(i)}
	}
	return stored, nil
}
