package fetch

import (
	"context"
	"errors"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/aborts"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// errReadAgain means that the aborted ranges of batches can no longer be determined, because the partition has changed
// since the batches were read. The caller must drop the batches.
var errReadAgain = reason.Sentinel(reason.NoLeader, "the partition changed during the read; retry")

// maxListAttempts limits how often the lists of aborted ranges are read while merges replace their segments.
const maxListAttempts = 3

// abortedRanges returns the aborted ranges for batches that were read at offset from, sorted by first offset. Committed
// reads of all protocols use it. The batches must be below the last stable offset.
//
// p must have been taken before the batches were read, because a newer manifest may lack the range of a batch that
// compaction has since removed. live is what a replica knows about these offsets, or the zero value.
func (rd *Reader) abortedRanges(ctx context.Context, p *fsm.Partition, live shard.Aborted, from int64, batches record.SharedBatches) ([]record.AbortedRange, error) {
	to := batches.End
	ranges := slices.DeleteFunc(live.Ranges, func(r record.AbortedRange) bool { return r.First >= to })
	if liveStable := live.LastStable >= to; !liveStable || from < live.CompleteFrom {
		if !hasTransactions(batches) {
			return nil, nil
		}
		listed, complete, err := rd.listedRanges(ctx, p, live.CompleteFrom, from, to)
		if unknown, ok := errors.AsType[*aborts.UnknownError](err); ok {
			err = checkDecided(unknown.Parts, ranges, batches)
		}
		if err != nil {
			return nil, err
		}
		if !complete && !liveStable {
			return nil, errReadAgain
		}
		ranges = segment.UniteRanges(append(listed, ranges...))
	}
	if len(ranges) > 0 {
		if current, ok := rd.meta.View().Partition(p.ID); !ok || from < current.CompactedEnd {
			ranges = rangesInUse(ranges, batches)
		}
	}
	return ranges, nil
}

// listedRanges returns the ranges that the segments list for the offsets in [from, to), as History.Aborted does. It
// uses a manifest that reaches at least uploadedEnd, because the replica has already dropped the ranges below that.
func (rd *Reader) listedRanges(ctx context.Context, p *fsm.Partition, uploadedEnd, from, to int64) (ranges []record.AbortedRange, complete bool, err error) {
	if p.UploadedEnd < uploadedEnd {
		if p, err = rd.newerManifest(ctx, p, from); err != nil {
			return nil, false, err
		}
	}
	for range maxListAttempts {
		if ranges, complete, err = rd.cfg.History.Aborted(ctx, p, from, to); !errors.Is(err, object.ErrNotFound) {
			return ranges, complete, err
		}
		var refreshErr error
		if p, refreshErr = rd.newerManifest(ctx, p, from); refreshErr != nil {
			return nil, false, refreshErr
		}
	}
	e := reason.New(reason.CorruptData, "failed to read the aborted transactions of partition id %d at offset %d: %s", p.ID, from, err)
	e.Cause = err
	return nil, false, e
}

// checkDecided returns an error if a batch belongs to a part whose outcome the segments have lost, unless the replica
// knows that it was aborted.
func checkDecided(parts, aborted []record.AbortedRange, batches record.SharedBatches) error {
	known := record.NewAbortedSet(aborted)
	parts = slices.DeleteFunc(rangesInUse(parts, batches), func(r record.AbortedRange) bool { return known.Contains(r.ProducerID, r.First) })
	if len(parts) == 0 {
		return nil
	}
	return reason.New(reason.CorruptData, "%s; read uncommitted records, or resume after the lost ones", &aborts.UnknownError{Parts: parts})
}

// newerManifest returns the partition after a barrier. It returns errReadAgain if retention or compaction may have
// removed a range that old has for the records at offset from.
func (rd *Reader) newerManifest(ctx context.Context, old *fsm.Partition, from int64) (*fsm.Partition, error) {
	if err := rd.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	p, ok := rd.meta.View().Partition(old.ID)
	if !ok || from < p.LogStart || from < p.CompactedEnd && (p.CompactedEnd != old.CompactedEnd || p.CompactedMs != old.CompactedMs) {
		return nil, errReadAgain
	}
	return p, nil
}

// hasTransactions reports whether one of the batches is transactional. Markers are transactional too.
func hasTransactions(batches record.SharedBatches) bool {
	for h := range batches.Headers() {
		if h.Transactional() {
			return true
		}
	}
	return false
}

// rangesInUse keeps the ranges that cover one of the batches. Compaction removes a marker only after the aborted
// batches, so the marker of such a range still exists. A Kafka client that got a range without its marker would also
// drop the producer's later, committed batches.
func rangesInUse(ranges []record.AbortedRange, batches record.SharedBatches) []record.AbortedRange {
	written := make(map[int64][]int64) // by producer id, the last offsets of its transactional batches
	for h := range batches.Headers() {
		if h.Transactional() && h.DataRecords() > 0 {
			written[h.ProducerID()] = append(written[h.ProducerID()], h.NextOffset()-1)
		}
	}
	return slices.DeleteFunc(ranges, func(r record.AbortedRange) bool {
		offsets := written[r.ProducerID]
		i, _ := slices.BinarySearch(offsets, r.First)
		return i == len(offsets) || offsets[i] >= r.Last
	})
}
