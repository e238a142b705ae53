package fetch

import (
	"bytes"
	"context"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/record"
)

// ReadForQueue reads as share.Node describes, on any node. It checks no permission and reserves no memory, because a
// queue delivers only some of the records that it reads. For the same reason, the batches are not in the pooled buffers
// of a response, which would keep all of them until the response is sent. They may be in req.Buffers.
func (rd *Reader) ReadForQueue(ctx context.Context, ref locate.PartitionRef, req share.ReadRequest) (share.ReadResult, error) {
	ctx = inflight.WithoutResponse(ctx)
	if !req.Sequential {
		ctx = withPrefetchEnd(ctx, req.Offset+1)
	}
	q := readQuery{offset: req.Offset, maxBytes: min(max(req.MaxBytes, 1), rd.cfg.MaxRequestBytes), isolation: ReadUncommitted, lease: req.Buffers}
	if req.Committed {
		q.isolation = ReadCommitted
	}
	f, err := rd.readStored(ctx, ref, q)
	if next, lost := endOfGap(err); lost {
		return share.ReadResult{Next: next, Lost: true}, nil
	}
	switch {
	case err != nil:
		return share.ReadResult{}, err
	case len(f.Batches) == 0 && req.Committed: // There is nothing to deliver after the visible end.
		return share.ReadResult{Next: max(f.Offset, f.Ends.LastStable)}, nil
	case len(f.Batches) == 0:
		return share.ReadResult{Next: f.Offset}, nil
	}
	stored := record.Share(f.Batches)
	res := share.ReadResult{Next: stored.End}
	if res.Batches, err = record.SplitVerified(f.Batches); err != nil {
		return share.ReadResult{}, reason.New(reason.CorruptData, "failed to read topic %q, partition %d: %s", ref.Topic.Name, ref.Partition.Number, err)
	}
	if req.Committed && hasTransactions(stored) {
		res.Aborted, err = rd.abortedSet(ctx, &f, stored)
	}
	id := ref.Partition.ID
	res.Resolve = func(sealed *fsm.Segment, offset int64) (*fsm.Segment, error) {
		// The caller's manifest may be newer than that of the read, which then lacks the reference.
		s, err := rd.resolveSealed(ctx, &fsm.Partition{ID: id, Segments: []fsm.Segment{*sealed}}, sealed, offset)
		if page.Damaged(err) { // A replica may still have the records of a lost page.
			return sealed, nil
		}
		return s, err
	}
	return res, err
}

// RereadAcquired is like Reread, for batches that share.Trim has returned for the given ranges.
func (rd *Reader) RereadAcquired(ctx context.Context, from ReadSource, offset int64, n int, acquired []share.Range) (all record.SharedBatches, err error) {
	ctx = inflight.WithoutResponse(ctx) // Only the trimmed batches are kept.
	for rest := share.RangesFrom(acquired, offset); len(rest) > 0 && all.Bytes < n; rest = share.RangesFrom(rest, offset) {
		stored, err := rd.Reread(ctx, from, max(offset, rest[0].First), n-all.Bytes)
		if err != nil || stored.Bytes == 0 {
			return all, err
		}
		batches, err := record.SplitVerified(bytes.Join(stored.Parts, nil))
		if err != nil {
			return all, err
		}
		for _, b := range batches {
			if offset = b.NextOffset(); all.Bytes < n {
				trimmed := share.Trim(b, rest)
				all.Parts, all.Bytes = append(all.Parts, trimmed), all.Bytes+len(trimmed)
			}
		}
	}
	return all, nil
}

// CountDelivered counts the records that a consumer of a queue receives, for the metrics and the balancer.
func (rd *Reader) CountDelivered(ref locate.PartitionRef, queue string, records, bytes int) {
	rd.cfg.CountBytes(ref.Partition.ID, bytes)
	rd.cfg.CountRecords(ref.Topic.Name, queue, records)
}

// SourceOf identifies a partition for Reread.
func SourceOf(ref locate.PartitionRef) ReadSource {
	return ReadSource{ref.Topic.Name, ref.Partition.Number, ref.Partition.ID}
}

// Polls returns the long polls that EndPolls ends.
func (rd *Reader) Polls() *routing.Polls { return rd.polls }
