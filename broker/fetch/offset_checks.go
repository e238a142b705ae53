package fetch

import (
	"context"
	"strconv"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// CheckHighWatermark rejects an offset above the partition's high watermark. It queries the leader only if the offset
// is above every high watermark that this node knows.
func (rd *Reader) CheckHighWatermark(ctx context.Context, p *fsm.Partition, offset int64) error {
	if offset <= p.UploadedEnd {
		return nil
	}
	if local, ok := rd.router.Local(p.Shard); ok && offset <= local.HighWatermark(p.ID) {
		return nil
	}
	if known, _ := rd.watermarks.Get(p.ID); offset <= known.HighWatermark {
		return nil
	}
	ends, err := rd.router.Ends(ctx, p)
	if err != nil {
		return err
	}
	rd.watermarks.Record(p.ID, ends)
	end := ends.HighWatermark
	if offset > end {
		return OutOfRange(offset, p.LogStart, end)
	}
	return nil
}

// BatchStart returns the base offset of the first batch that has a record at or after offset, which must be below the
// high watermark. It checks no permission.
func (rd *Reader) BatchStart(ctx context.Context, ref locate.PartitionRef, offset int64) (int64, error) {
	found, err := rd.read(ctx, ref, offset, 1)
	if err != nil {
		return 0, err
	}
	return record.Batch(found.Batches).BaseOffset(), nil
}

// OutOfRange returns the error for an offset outside the log.
func OutOfRange(offset, logStart, highWatermark int64) *reason.Error {
	return reason.New(reason.OffsetOutOfRange, "offset %d is out of range; the log start offset is %d and the high watermark is %d", offset, logStart, highWatermark).
		With("log_start_offset", strconv.FormatInt(logStart, 10)).With("high_watermark", strconv.FormatInt(highWatermark, 10))
}
