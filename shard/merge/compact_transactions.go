package merge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/aborts"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// Compaction removes an aborted transaction in these steps, each of which needs an earlier pass to have finished:
//
//  1. It removes the records. The range stays, because readers use the local logs until the pass is recorded.
//  2. It drops the range from the segments before the one with the marker, once the marker has expired like a
//     tombstone.
//  3. It removes the marker and the range together.
//
// Steps 2 and 3 share a pass if one chunk has all these segments. Invariant: no segment lists a range whose marker was
// removed. A Kafka client skips the producer's transactional batches until it reads the marker, so it would also skip
// later committed transactions.

// removeAborted removes the aborted batches of a chunk, and reports whether there were any. They must not reach the key
// set, because they would replace committed records.
func (c *compactor) removeAborted(ctx context.Context, indexes aborts.Indexes, run *Run, batches [][]record.Batch) (removed bool, err error) {
	if !slices.ContainsFunc(run.Inputs, func(s fsm.Segment) bool { return s.Transactions.HasOpen || s.Transactions.HasAborted }) {
		return false, nil
	}
	base, end := run.Inputs[0].BaseOffset, run.Inputs[len(run.Inputs)-1].EndOffset
	p := *c.Partition
	p.Segments = slices.Concat(c.segments, c.Segments[c.SegmentIndex(c.end):])
	ranges, complete, err := aborts.Collect(ctx, indexes, nil, &p, base, end) // A compacted partition has no page references.
	if unknown, ok := errors.AsType[*aborts.UnknownError](err); ok {
		c.undecided, err = record.NewAbortedSet(unknown.Parts), nil
	}
	if err != nil {
		return false, err
	}
	if !complete {
		return false, fmt.Errorf("partition id %d has an undecided transaction below offset %d", c.ID, end)
	}
	aborted := record.NewAbortedSet(ranges)
	for i := range batches {
		n := len(batches[i])
		batches[i] = slices.DeleteFunc(batches[i], aborted.Covers)
		removed = removed || len(batches[i]) < n
	}
	return removed, nil
}

// removeMarkers removes the markers and aborted ranges of a chunk that are no longer needed, and reports whether there
// were any. The obsolete and the aborted records must have been removed from out already.
func (c *compactor) removeMarkers(ctx context.Context, indexes aborts.Indexes, out *output) (removed bool, err error) {
	t := out.transactions
	if t == nil {
		return false, nil
	}
	base, end := out.run.Offsets()
	earlier := c.segments[:sort.Search(len(c.segments), func(i int) bool { return c.segments[i].EndOffset > base })]
	// hasRecords holds the producers whose current transaction may still have records.
	hasRecords := make(map[int64]bool)
	if n := len(earlier); n > 0 && earlier[n-1].Transactions.HasOpen && base > out.run.LogStart {
		lists, err := indexes.Lists(ctx, earlier[n-1].Ref(c.ID))
		if err != nil {
			return false, err
		}
		for _, part := range lists.Open {
			hasRecords[part.ProducerID] = true
		}
	}
	ranges, batches := len(t.Aborted), len(out.batches)
	markerStays := c.dropRanges(t, earlier, out.run.LogStart, end)
	out.batches = slices.DeleteFunc(out.batches, func(b record.Batch) bool {
		if !b.Transactional() {
			return false
		}
		producer, offset := b.ProducerID(), b.NextOffset()-1
		hadRecords := hasRecords[producer]
		if hasRecords[producer] = !b.Control(); !b.Control() {
			return false
		}
		if stays, isAbort := markerStays[marker{producer, offset}]; isAbort {
			return !stays
		}
		return !hadRecords && c.expires(offset)
	})
	return len(t.Aborted) < ranges || len(out.batches) < batches, nil
}

// marker identifies an abort marker.
type marker struct{ producerID, offset int64 }

// dropRanges drops the ranges that a chunk no longer needs to list. For each range that ends in the chunk, it returns
// whether the range stays. earlier holds the segments before the chunk, and end is the chunk's end offset.
func (c *compactor) dropRanges(t *segment.Transactions, earlier []fsm.Segment, logStart, end int64) map[marker]bool {
	stays := make(map[marker]bool)
	t.Aborted = slices.DeleteFunc(t.Aborted, func(r record.AbortedRange) bool {
		if r.Last >= end {
			// A recovery may fall back to a segment from before step 1, so the range stays as long as a tombstone would.
			return end <= c.CompactedEnd && c.expires(r.Last)
		}
		drop := c.expires(r.Last)
		if drop && mayList(earlier, r, logStart) {
			drop, c.keptTombstones = false, true
		}
		stays[marker{r.ProducerID, r.Last}] = !drop
		return drop
	})
	return stays
}

// mayList reports whether any of the segments may list a range, judging by the manifest.
func mayList(segments []fsm.Segment, r record.AbortedRange, logStart int64) bool {
	for i := len(segments) - 1; i >= 0 && segments[i].EndOffset > max(r.First, logStart); i-- {
		if segments[i].ListsAbortedBelow(r.First + 1) {
			return true
		}
	}
	return false
}
