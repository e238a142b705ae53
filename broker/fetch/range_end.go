package fetch

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/timerange"
	"github.com/streamhouse/streamhouse/storage/record"
)

// maxProbeReads ends the probe of large records before it has seen timerange.ProbeRecords of them.
const maxProbeReads = 16

// RangeEnd returns the position at which a scan for the records before untilMs may stop; see package timerange. It is
// Latest unless the scan may stop early.
func RangeEnd(untilMs int64) Position { return Position{name: rangeEndName, timestampMs: untilMs} }

const rangeEndName = "range end"

// RangeEnds lowers the end offset of each given partition to where a scan for the records before untilMs may stop.
func (r *TopicReader) RangeEnds(ctx context.Context, numbers []int32, ends []int64, untilMs int64) ([]int64, error) {
	offsets := make([]int64, len(numbers))
	eg, ctx := errgroup.WithContext(inflight.WithoutResponse(ctx))
	eg.SetLimit(listConcurrency)
	for i, number := range numbers {
		eg.Go(func() error {
			ref, err := r.partition(ctx, number)
			if err == nil {
				offsets[i] = r.rd.findRangeEnd(ctx, ref, untilMs, ends[i])
			}
			return err
		})
	}
	return offsets, eg.Wait()
}

// findRangeEnd returns where a scan for the records before untilMs may stop, which is at most end. If it cannot read a
// page or a record, it returns end, so that the scan reports the failure after the records that it can read.
func (rd *Reader) findRangeEnd(ctx context.Context, ref locate.PartitionRef, untilMs, end int64) int64 {
	p := ref.Partition
	finder := timerange.NewEndFinder(untilMs, p.LogStart)
	for s, err := range rd.cfg.Pages.Scan(ctx, p, p.LogStart, func(s *fsm.Segment) bool { return !finder.Covers(s.LastUploadMs) }) {
		if err != nil {
			return end
		}
		firstMs, _ := s.UploadTimes()
		finder.Add(timerange.Segment{
			EndOffset: s.EndOffset, SizeBytes: s.SizeBytes, FirstUploadMs: firstMs, MaxTimestampMs: s.MaxDataTimestampMs(),
		})
	}
	if offset, early := finder.End(); early && offset < end && rd.startsAfter(ctx, ref, offset, end, untilMs) {
		return offset
	}
	return end
}

// startsAfter reports whether none of the first timerange.ProbeRecords records from offset on is older than untilMs.
func (rd *Reader) startsAfter(ctx context.Context, ref locate.PartitionRef, offset, end, untilMs int64) bool {
	seen := 0
	for reads := 0; reads < maxProbeReads && seen < timerange.ProbeRecords && offset < end; reads++ {
		found, err := rd.read(ctx, ref, offset, scanBytes)
		if err != nil {
			return false
		}
		batches, err := record.SplitStored(found.Batches)
		if err != nil || len(batches) == 0 {
			return false
		}
		for _, batch := range batches {
			if offset = batch.NextOffset(); batch.Control() {
				continue
			}
			for r, err := range batch.All() {
				if seen++; err != nil || r.TimestampMs < untilMs {
					return false
				}
			}
		}
	}
	return seen > 0
}
