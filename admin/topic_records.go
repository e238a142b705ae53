package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// DeleteRecords advances a partition's log start offset to before, and returns the resulting log start offset. If
// before is -1, the high watermark is used. The log start offset never moves backward.
//
// The manifest allows the log start offset to be anywhere inside an uploaded segment, but the next upload must begin
// with a whole batch. If before is inside a batch that has not been uploaded yet, the shard therefore uploads that
// batch first. If the upload takes longer than uploadTimeout, the earlier batches are still deleted and the error is
// DEADLINE_EXCEEDED.
func (a *Topics) DeleteRecords(ctx context.Context, topic string, number int32, before int64, uploadTimeout time.Duration) (logStart int64, err error) {
	ref, err := a.locator.FindPartition(ctx, access.Delete, topic, number)
	if err != nil {
		return 0, err
	}
	t, err := a.planTrim(ctx, ref, before)
	if err != nil {
		return 0, err
	}
	logStart, err = a.applyTrim(ctx, t, uploadTimeout)
	if errors.Is(err, routing.ErrCannotFlush) { // The client then turns to the leader, which can do it itself.
		return 0, reason.New(reason.NotLeader, "%v", err)
	}
	return logStart, err
}

// trim is a validated deletion of the records below an offset.
type trim struct {
	ref locate.PartitionRef
	// before is at most end, which is the high watermark.
	before, end int64
	// beforeMs is the time for which the client has looked up the offset, or 0.
	beforeMs int64
}

func (a *Topics) planTrim(ctx context.Context, ref locate.PartitionRef, before int64) (trim, error) {
	finder := a.locator.NewTopicFinder()
	if err := finder.CheckNotMirrored(ctx, ref.Topic); err != nil {
		return trim{}, err
	}
	if err := finder.Check(ctx, ref.Topic, (*fsm.View).CheckTrimmable); err != nil {
		return trim{}, err
	}
	end, err := a.router.HighWatermark(ctx, ref.Partition)
	if err != nil {
		return trim{}, err
	}
	if before == -1 {
		before = end
	}
	if before < 0 || before > end {
		return trim{}, fetch.OutOfRange(before, ref.Partition.LogStart, end)
	}
	return trim{ref: ref, before: before, end: end}, nil
}

func (a *Topics) applyTrim(ctx context.Context, t trim, uploadTimeout time.Duration) (logStart int64, err error) {
	p, before := t.ref.Partition, t.before
	var uploadErr error
	if before > p.NextBase() && before < t.end {
		base, err := a.broker.Reader().BatchStart(ctx, t.ref, before)
		if err != nil {
			return 0, err
		}
		if base < before {
			uploadCtx, cancel := context.WithTimeout(ctx, uploadTimeout)
			defer cancel()
			switch uploadErr = a.router.Flush(uploadCtx, p, before); {
			case errors.Is(uploadErr, context.DeadlineExceeded):
				effect := fmt.Sprintf("only the records below offset %d were deleted", base)
				if base <= p.LogStart {
					effect = "nothing was deleted from the partition"
				}
				uploadErr = fmt.Errorf("offset %d of partition %d is inside a batch that could not be uploaded, so %s: %w",
					before, p.Number, effect, uploadErr)
				before = base
			case uploadErr != nil:
				return 0, fmt.Errorf("upload the batch with offset %d of partition %d: %w", before, p.Number, uploadErr)
			}
		}
	}
	// Propose the change even if it seems unnecessary: this node's view may still show a previous topic of the same
	// name.
	_, err = a.cfg.Commands.Propose(ctx, fsm.NewCommand(&metav1.TrimPartition{
		PartitionId: p.ID, LogStartOffset: before, TimeMs: clustertime.Latest().UnixMilli(), Requested: true, BeforeMs: t.beforeMs,
	}))
	err = a.auditTrim(ctx, err, t.ref, p.LogStart, before)
	if err != nil {
		return 0, err
	}
	return max(before, p.LogStart), uploadErr
}
