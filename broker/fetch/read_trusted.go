package fetch

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
)

// ReadTrusted returns the batches that a reader of committed records gets at offset, or at the log start offset if that
// is higher. The caller needs no records from end onwards. ReadTrusted checks no permission and charges no quota, so the
// records must not reach a client. It also returns the partition's manifest from after the read.
func (rd *Reader) ReadTrusted(ctx context.Context, ref locate.PartitionRef, offset, end int64, maxBytes int) (ReadResult, *fsm.Partition, error) {
	current := func() *fsm.Partition {
		if p, ok := rd.meta.View().Partition(ref.Partition.ID); ok {
			return p
		}
		return ref.Partition
	}
	ref.Partition = current()
	f, err := rd.readVisible(ctx, ref, readQuery{offset: max(offset, ref.Partition.LogStart), maxBytes: maxBytes, isolation: ReadCommitted}, end)
	return f, current(), err
}
