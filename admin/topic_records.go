package admin

import (
	"context"
	"errors"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// DeleteRecords advances a partition's log start offset to before, and returns the resulting log start offset. If
// before is -1, the high watermark is used. The log start offset never moves backward.
//
// The manifest allows the log start offset to be anywhere inside an uploaded segment, but the next upload must begin
// with a whole batch. If before is inside a batch that has not been uploaded yet, the shard therefore uploads that
// batch first, which works only if this node is the leader. If the upload takes longer than uploadTimeout, the earlier
// batches are still deleted and the error is DEADLINE_EXCEEDED.
func (a *Topics) DeleteRecords(ctx context.Context, topic string, number int32, before int64, uploadTimeout time.Duration) (logStart int64, err error) {
	ref, err := a.locator.FindPartition(ctx, access.Delete, topic, number)
	if err != nil {
		return 0, err
	}
	if err := a.locator.NewTopicFinder().CheckNotMirrored(ctx, ref.Topic); err != nil {
		return 0, err
	}
	p := ref.Partition
	end, err := a.router.HighWatermark(ctx, p)
	if err != nil {
		return 0, err
	}
	if before == -1 {
		before = end
	}
	if before < 0 || before > end {
		return 0, fetch.OutOfRange(before, p.LogStart, end)
	}
	var uploadErr error
	if before > p.NextBase() && before < end {
		base, err := a.broker.Reader().BatchStart(ctx, ref, before)
		if err != nil {
			return 0, err
		}
		if base < before {
			switch uploadErr = a.flush(ctx, ref, before, uploadTimeout); {
			case errors.Is(uploadErr, context.DeadlineExceeded):
				before = base
			case uploadErr != nil:
				return 0, uploadErr
			}
		}
	}
	// Propose the change even if it seems unnecessary: this node's view may still show a previous topic of the same
	// name.
	_, err = a.cfg.Commands.Propose(ctx, fsm.NewCommand(&metav1.TrimPartition{PartitionId: p.ID, LogStartOffset: before, TimeMs: time.Now().UnixMilli()}))
	if err := a.auth.AuditChange(ctx, err, "delete the records of topic %s, partition %d, below offset %d", topic, number, before); err != nil {
		return 0, err
	}
	return max(before, p.LogStart), uploadErr
}

// flush blocks until the partition is uploaded up to end. This node must be the leader.
func (a *Topics) flush(ctx context.Context, ref locate.PartitionRef, end int64, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		p := a.locator.Relocate(ref.Partition)
		local, err := a.locator.RequireLeader(p.Shard)
		if err == nil {
			err = local.Flush(ctx, p.ID, end)
		}
		if !locate.IsMoved(err) {
			return err
		}
		if err := a.locator.AwaitMove(ctx, p.ID, p.Shard); err != nil {
			return err
		}
	}
}
