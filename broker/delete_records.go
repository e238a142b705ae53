package broker

import (
	"context"
	"errors"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/storage/record"
)

// DeleteRecords advances a partition's log start offset to before, and returns the resulting log start offset. If
// before is -1, the high watermark is used. The log start offset never moves backward.
//
// The manifest allows the log start offset to be anywhere inside an uploaded segment, but the next upload must begin
// with a whole batch. If before is inside a batch that has not been uploaded yet, the shard therefore uploads that
// batch first, which works only if this node is the leader. If the upload takes longer than uploadTimeout, the earlier
// batches are still deleted and the error is DEADLINE_EXCEEDED.
func (b *Broker) DeleteRecords(ctx context.Context, topic string, number int32, before int64, uploadTimeout time.Duration) (logStart int64, err error) {
	ref, err := b.locator.FindPartition(ctx, access.Delete, topic, number)
	if err != nil {
		return 0, err
	}
	p := ref.Partition
	end, err := b.router.HighWatermark(ctx, p)
	if err != nil {
		return 0, err
	}
	if before == -1 {
		before = end
	}
	if before < 0 || before > end {
		return 0, outOfRange(before, p.LogStart, end)
	}
	var uploadErr error
	if before > p.NextBase() && before < end {
		found, err := b.read(ctx, ref, before, 1)
		if err != nil {
			return 0, err
		}
		if base := record.Batch(found.Batches).BaseOffset(); base < before {
			switch uploadErr = b.flush(ctx, ref, before, uploadTimeout); {
			case errors.Is(uploadErr, context.DeadlineExceeded):
				before = base
			case uploadErr != nil:
				return 0, uploadErr
			}
		}
	}
	// Propose the change even if it seems unnecessary: this node's view may still show a previous topic of the same
	// name.
	err = b.cfg.Commands.TrimPartition(ctx, p.ID, before)
	if err := b.auth.AuditChange(ctx, err, "delete the records of topic %s, partition %d, below offset %d", topic, number, before); err != nil {
		return 0, err
	}
	return max(before, p.LogStart), uploadErr
}

// flush blocks until the partition is uploaded up to end. This node must be the leader.
func (b *Broker) flush(ctx context.Context, ref locate.PartitionRef, end int64, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		p := b.locator.Relocate(ref.Partition)
		local, err := b.locator.RequireLeader(p.Shard)
		if err == nil {
			err = local.Flush(ctx, p.ID, end)
		}
		if !locate.IsMoved(err) {
			return err
		}
		if err := b.locator.AwaitMove(ctx, p.ID, p.Shard); err != nil {
			return err
		}
	}
}

// findTimeFrom scans from start to end for the first record whose timestamp is at least timestampMs. It returns end and
// -1 if there is none. It is used when a shard leader with stale metadata has returned a record that was deleted or
// removed by compaction.
func (b *Broker) findTimeFrom(ctx context.Context, ref locate.PartitionRef, timestampMs, start, end int64) (offset, foundMs int64, err error) {
	for offset = start; offset < end; {
		found, err := b.read(ctx, ref, offset, scanBytes)
		if err != nil {
			return 0, 0, err
		}
		batches, err := record.SplitStored(found.Batches)
		if err != nil || len(batches) == 0 {
			return offset, -1, err
		}
		for _, batch := range batches {
			if offset = batch.NextOffset(); batch.MaxTimestamp() < timestampMs {
				continue
			}
			for r, err := range batch.All() {
				if err != nil || r.Offset >= start && r.TimestampMs >= timestampMs {
					return r.Offset, r.TimestampMs, err
				}
			}
		}
	}
	return offset, -1, nil
}
