package fetch

import (
	"context"
	"errors"
	"math"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// listConcurrency limits how many partitions a request queries concurrently.
	listConcurrency = 32
	// scanBytes is the size of each read when a search scans records.
	scanBytes = 1 << 20
)

// Position selects an offset in a partition: Earliest, Latest, Newest, or the result of AtTime or RangeEnd.
type Position struct {
	name        string // "" for a position by timestamp
	timestampMs int64
	isolation   Isolation
}

var (
	// Earliest is the first record of a partition.
	Earliest = Position{name: "earliest"}
	// Latest is the end of the partition.
	Latest = Position{name: "latest"}
	// Newest is the first record with the highest timestamp.
	Newest = Position{name: "newest"}
)

// AtTime returns the position of the first record whose timestamp is at least ms.
func AtTime(ms int64) Position { return Position{timestampMs: ms} }

// With returns the position for a reader with the given isolation. The default is ReadCommitted.
func (p Position) With(isolation Isolation) Position {
	p.isolation = isolation
	return p
}

// PartitionOffset is an offset in a partition.
type PartitionOffset struct {
	Partition   int32
	PartitionID uint64
	Offset      int64
	// TimestampMs is the record's timestamp, or -1 if it is unknown.
	TimestampMs int64
	// Metadata is free text that was committed with the offset.
	Metadata string
	// Gaps holds the partition's offset gaps. Only ListOffsets sets it.
	Gaps offsetset.Set
}

// ListOffsets resolves a position in the given partitions of a topic, or in all partitions if none are given.
func (rd *Reader) ListOffsets(ctx context.Context, topic string, numbers []int32, position Position) ([]PartitionOffset, error) {
	t, err := rd.locator.FindTopic(ctx, access.Describe, topic)
	if err != nil {
		return nil, err
	}
	if len(numbers) == 0 {
		numbers = make([]int32, len(t.PartitionIDs))
		for i := range numbers {
			numbers[i] = int32(i)
		}
	}
	out := make([]PartitionOffset, len(numbers))
	eg, egCtx := errgroup.WithContext(ctx)
	eg.SetLimit(listConcurrency)
	for i, number := range numbers {
		eg.Go(func() error {
			ref, err := rd.locator.Partition(egCtx, t.Name, number)
			if err != nil {
				return err
			}
			out[i] = PartitionOffset{Partition: number, PartitionID: ref.Partition.ID, TimestampMs: -1, Gaps: ref.Partition.OffsetGaps}
			switch position.With(ReadCommitted) {
			case Earliest:
				out[i].Offset = ref.Partition.LogStart
			case Latest, RangeEnd(position.timestampMs):
				var ends shard.Bounds
				if ends, err = rd.router.Ends(egCtx, ref.Partition); err == nil {
					out[i].Offset = max(position.isolation.End(rd.watermarks.Raise(ref.Partition.ID, ends)), ref.Partition.LogStart)
				}
				if err == nil && position.name == rangeEndName {
					out[i].Offset = rd.findRangeEnd(egCtx, ref, position.timestampMs, out[i].Offset)
				}
			case Newest:
				out[i].Offset, out[i].TimestampMs, err = rd.findHighestTime(egCtx, ref, position.isolation)
			default:
				out[i].Offset, out[i].TimestampMs, err = rd.findTime(egCtx, ref, position.timestampMs, position.isolation)
			}
			return err
		})
	}
	if err := eg.Wait(); err != nil {
		return nil, err
	}
	return out, nil
}

// findTime returns the first record whose timestamp is at least timestampMs, or the end of the partition and -1 if
// there is none. With ReadCommitted, it skips markers and aborted records. Otherwise they can match, as in Kafka.
func (rd *Reader) findTime(ctx context.Context, ref locate.PartitionRef, timestampMs int64, isolation Isolation) (offset, foundMs int64, err error) {
	leaderResult, err := rd.findTimeOnLeader(ctx, ref.Partition, timestampMs)
	if err != nil {
		return 0, 0, err
	}
	offset, foundMs, err = rd.findStoredTime(ctx, ref, timestampMs, leaderResult)
	if err != nil || isolation == ReadUncommitted || !leaderResult.Transactional {
		return offset, foundMs, err
	}
	end := max(isolation.End(leaderResult.Bounds), ref.Partition.LogStart)
	if offset < end && isolation == ReadCommitted {
		if ref, err = rd.locator.PartitionWithID(ctx, ref.Topic.Name, ref.Partition.Number, ref.Partition.ID); err != nil {
			return 0, 0, err
		}
		offset, foundMs, err = rd.findVisibleTime(ctx, ref, timestampMs, max(offset, ref.Partition.LogStart), end)
	}
	if offset >= end {
		return end, -1, err
	}
	return offset, foundMs, err
}

// findVisibleTime searches the committed records from start for the first one whose timestamp is at least timestampMs.
// If none is below end, the offset that it returns is at least end.
func (rd *Reader) findVisibleTime(ctx context.Context, ref locate.PartitionRef, timestampMs, start, end int64) (offset, foundMs int64, err error) {
	for offset = start; offset < end; {
		if next := rd.skipOlder(ctx, ref.Partition, offset, timestampMs); next > offset {
			offset = next
			continue
		}
		found, err := rd.readVisible(ctx, ref, readQuery{offset: offset, maxBytes: scanBytes}, offset+1)
		if next, gap := endOfGap(err); gap {
			offset = next
			continue
		}
		if err != nil {
			return 0, 0, err
		}
		batches, err := record.SplitStored(found.Batches)
		if err != nil || len(batches) == 0 && found.Offset == offset {
			return end, -1, err
		}
		offset = found.Offset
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

// skipOlder returns an offset up to which the records from offset on are markers or older than timestampMs, judging by
// the manifest and one index. A marker has the time at which its transaction ended, so in a backfill every segment has
// a timestamp that is newer than all records.
func (rd *Reader) skipOlder(ctx context.Context, p *fsm.Partition, offset, timestampMs int64) int64 {
	s, ok := p.FindSegment(offset)
	if !ok {
		return offset
	}
	older := func(s *fsm.Segment) bool {
		return s.MaxDataTimestampMs() < timestampMs || s.SizeBytes == 0 || fsm.IsLost(s.Object)
	}
	if older(s) {
		return s.EndOffset
	}
	s, err := rd.resolveSealed(ctx, p, s, offset)
	if err != nil {
		return offset // The read reports the error.
	}
	if older(s) {
		return s.EndOffset
	}
	next, err := rd.cfg.History.SkipOlder(ctx, p.ID, s, offset, timestampMs)
	if err != nil {
		return offset // The read reports the error, unless it finds the records in a replica or a merged segment.
	}
	return next
}

// findStoredTime returns the first stored record whose timestamp is at least timestampMs, or the high watermark if
// there is none. The leader must have searched the shard. The manifest is searched after a barrier, so the search
// cannot miss records that the shard uploads and truncates in the meantime.
func (rd *Reader) findStoredTime(ctx context.Context, ref locate.PartitionRef, timestampMs int64, leaderResult routing.FindTimeResult) (offset, foundMs int64, err error) {
	var found bool
	for retry := true; retry; {
		if ref, err = rd.locator.RefreshPartition(ctx, ref); err != nil {
			return 0, 0, err
		}
		offset, foundMs, found, err = rd.findTimeInSegments(ctx, ref.Partition, timestampMs)
		retry = errors.Is(err, routing.ErrBelowLocalLogStart) // segments were deleted during the search
	}
	if err != nil {
		return 0, 0, err
	}
	if found {
		return offset, foundMs, nil
	}
	if leaderResult.Offset < 0 {
		// Return the leader's value, not the cached one: the cache may include newer records that the leader did not
		// search.
		rd.watermarks.Raise(ref.Partition.ID, leaderResult.Bounds)
		return leaderResult.HighWatermark, -1, nil
	}
	if start := max(ref.Partition.LogStart, ref.Partition.FilteredEnd()); leaderResult.Offset < start {
		return rd.findTimeFrom(ctx, ref, timestampMs, start, leaderResult.HighWatermark)
	}
	return leaderResult.Offset, leaderResult.TimestampMs, nil
}

// findHighestTime returns the first record with the highest timestamp, or -1 and -1 if the partition is empty. No index
// holds that timestamp, so it is found by an exponential search followed by a binary search, both using findTime.
// As in Kafka, the result is also -1 and -1 if that record is at or after the end for the isolation.
func (rd *Reader) findHighestTime(ctx context.Context, ref locate.PartitionRef, isolation Isolation) (offset, foundMs int64, err error) {
	offset, foundMs = -1, -1
	for step, upperBound := int64(1), int64(math.MaxInt64-1); foundMs < upperBound-1; {
		probe := foundMs + min(step, (upperBound-foundMs)/2)
		o, ms, err := rd.findTime(ctx, ref, probe, ReadUncommitted)
		switch {
		case err != nil:
			return 0, 0, err
		case ms < 0:
			upperBound = probe
		default:
			offset, foundMs, step = o, ms, step*2
		}
	}
	if offset >= 0 && isolation != ReadUncommitted {
		if ends, err := rd.router.Ends(ctx, ref.Partition); err != nil || offset >= isolation.End(ends) {
			return -1, -1, err
		}
	}
	return offset, foundMs, nil
}

// findTimeOnLeader searches the records that have not been uploaded, on the shard's leader.
func (rd *Reader) findTimeOnLeader(ctx context.Context, p *fsm.Partition, timestampMs int64) (found routing.FindTimeResult, err error) {
	ctx, cancel := routing.WithLeaderTimeout(ctx)
	defer cancel()
	err = rd.router.OnLeader(ctx, routing.ReadOf(p, 0), func(ctx context.Context, t routing.Target) (err error) {
		found, err = t.FindTime(ctx, p.ID, timestampMs)
		return err
	})
	return found, err
}

// findTimeInSegments searches the uploaded segments, skipping the segments and pages whose records are all older than
// timestampMs.
func (rd *Reader) findTimeInSegments(ctx context.Context, p *fsm.Partition, timestampMs int64) (offset, foundMs int64, found bool, err error) {
	mayMatch := func(s *fsm.Segment) bool {
		return s.MaxTimestampMs >= timestampMs && s.SizeBytes > 0 && !fsm.IsLost(s.Object)
	}
	for s, err := range rd.cfg.Pages.Scan(ctx, p, p.LogStart, mayMatch) {
		if !mayMatch(s) {
			continue
		}
		if err == nil {
			offset, foundMs, found, err = rd.cfg.History.FindTime(ctx, p.ID, s, timestampMs)
		}
		if err == nil && found && offset < p.LogStart {
			offset, foundMs, found, err = rd.scanSegment(ctx, p, s, timestampMs)
		}
		if err != nil {
			if p, err = rd.afterReplacement(ctx, p, s, err); err != nil {
				return 0, 0, false, err
			}
			return rd.findTimeInSegments(ctx, p, timestampMs)
		}
		if found {
			return offset, foundMs, true, nil
		}
	}
	return 0, 0, false, nil
}

// scanSegment searches the segment that contains the log start offset, ignoring the deleted records before that offset.
func (rd *Reader) scanSegment(ctx context.Context, p *fsm.Partition, s *fsm.Segment, timestampMs int64) (int64, int64, bool, error) {
	for offset := p.LogStart; offset < s.EndOffset; {
		data, err := rd.cfg.History.Read(ctx, prefetch.Request{Partition: p, Segment: s, Offset: offset, MaxBytes: scanBytes, End: s.EndOffset})
		if err != nil {
			return 0, 0, false, err
		}
		batches, err := record.SplitStored(data)
		if err != nil || len(batches) == 0 {
			return 0, 0, false, err
		}
		for _, batch := range batches {
			for r, err := range batch.All() {
				if err != nil {
					return 0, 0, false, err
				}
				if r.Offset >= p.LogStart && r.TimestampMs >= timestampMs {
					return r.Offset, r.TimestampMs, true, nil
				}
			}
			offset = batch.NextOffset()
		}
	}
	return 0, 0, false, nil
}

// findTimeFrom scans from start to end for the first record whose timestamp is at least timestampMs. It returns end and
// -1 if there is none. It is used when a shard leader with stale metadata has returned a record that was deleted or
// removed by compaction.
func (rd *Reader) findTimeFrom(ctx context.Context, ref locate.PartitionRef, timestampMs, start, end int64) (offset, foundMs int64, err error) {
	for offset = start; offset < end; {
		found, err := rd.read(ctx, ref, offset, scanBytes)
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
