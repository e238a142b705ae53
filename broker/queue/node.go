package queue

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

// lookupBytes is the size of a read for individual records.
const lookupBytes = 64 << 10

var _ share.Node = (*Service)(nil)

// ReadBatches implements share.Node.
func (s *Service) ReadBatches(ctx context.Context, req share.ReadRequest) (share.ReadResult, error) {
	ref, ok := partitionByID(s.meta.View(), req.PartitionID)
	if !ok {
		return share.ReadResult{}, locate.ErrUnknownPartition
	}
	return s.reader.ReadForQueue(ctx, ref, req)
}

// visitRecords calls visit for each of the sorted offsets until it returns false. The record is nil if it has been deleted
// or cannot be decoded. The offsets must be below the high watermark.
func (s *Service) visitRecords(ctx context.Context, ref locate.PartitionRef, offsets []int64, visit func(i int, r *record.Record) bool) error {
	i, more := 0, true
	skipTo := func(offset int64) {
		for ; more && i < len(offsets) && offsets[i] < offset; i++ {
			more = visit(i, nil)
		}
	}
	for skipTo(ref.Partition.LogStart); more && i < len(offsets); {
		from := offsets[i]
		res, err := s.ReadBatches(ctx, share.ReadRequest{PartitionID: ref.Partition.ID, Offset: from, MaxBytes: lookupBytes})
		if err != nil {
			return err
		}
		if res.Next <= from { // A lagging replica proves no deletion.
			return errNotReadable(ref, from)
		}
		for _, b := range res.Batches {
			if b.Control() || !more || i == len(offsets) || offsets[i] >= b.NextOffset() {
				continue
			}
			for r, err := range b.All() {
				if skipTo(r.Offset); err == nil && more && i < len(offsets) && offsets[i] == r.Offset {
					more = visit(i, &r)
					i++
				}
				if !more || i == len(offsets) { // A batch can have many more records than one write has letters.
					break
				}
			}
		}
		skipTo(res.Next)
	}
	return nil
}

func errNotReadable(ref locate.PartitionRef, offset int64) error {
	return reason.New(reason.ReplicaNotReady, "offset %d of topic %q, partition %d, cannot be read yet", offset, ref.Topic.Name, ref.Partition.Number)
}

func hasReason(err error, why reason.Reason) bool { return err != nil && reason.Of(err).Reason == why }
