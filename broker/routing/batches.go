package routing

import (
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

func batchesToProto(batches []shard.AppendBatch) []*nodev1.PartitionBatch {
	out := make([]*nodev1.PartitionBatch, len(batches))
	for i, b := range batches {
		out[i] = &nodev1.PartitionBatch{
			PartitionId: b.PartitionID, RecordBatch: b.Data, PayloadBytes: b.PayloadBytes, Topic: b.Topic, ExpectedOffset: b.ExpectedOffset,
			Mirrored: b.Mirrored,
		}
		if b.Transaction != nil {
			out[i].Transaction = b.Transaction.Proto()
		}
	}
	return out
}

// batchesFromProto verifies each batch's CRC again, because the batch has crossed the network.
func batchesFromProto(in []*nodev1.PartitionBatch) ([]shard.AppendBatch, error) {
	batches := make([]shard.AppendBatch, len(in))
	for i, b := range in {
		data, rest, err := record.Parse(b.GetRecordBatch())
		if err != nil {
			return nil, err
		}
		if len(rest) > 0 {
			return nil, reason.Invalid("record_batch", "got %d trailing bytes after the batch; expected none", len(rest))
		}
		batches[i] = shard.AppendBatch{
			PartitionID: b.GetPartitionId(), Topic: b.GetTopic(), Data: data, PayloadBytes: b.GetPayloadBytes(), Mirrored: b.GetMirrored(),
			ExpectedOffset: b.ExpectedOffset, //nolint:protogetter // nil differs from 0
		}
		if b.GetTransaction() != nil {
			batches[i].Transaction = new(txn.RefFromProto(b.GetTransaction()))
		}
	}
	return batches, nil
}
