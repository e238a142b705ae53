package browse

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// A page holds a prefix of each lane, so one record with a stray timestamp would hide all records behind it: a late
// record in a backward lane, or one from the future in a forward lane. A page therefore first reads the timestamps at
// the front of its lanes, and ranks such a record with the records that it would hide.

const (
	// lookaheadRecords and lookaheadBytes are divided among the lanes.
	lookaheadRecords    = 4000
	lookaheadBytes      = 1 << 20
	minLookaheadRecords = 16
	// lookaheadTimeout keeps a slow object store from failing a page whose own records are local.
	lookaheadTimeout = time.Second
	// bulkRecords is the limit above which a forward page does not look ahead. Its client reads every record anyway.
	bulkRecords = 100
	// strayRun is how many stray records one record behind them can outweigh. Each further record doubles the number.
	strayRun = 8
	// maxClockSkew is how far a plausible timestamp can be ahead of this node's clock.
	maxClockSkew = time.Minute
)

// lookAhead sets the corrected times of the lanes. It ignores errors, because the merge meets those that matter.
func lookAhead(ctx context.Context, lanes []*lane, limit int) {
	if len(lanes) < 2 {
		return
	}
	records := max(lookaheadRecords/len(lanes), minLookaheadRecords)
	if !lanes[0].backward {
		if limit > bulkRecords || remaining(lanes) <= int64(limit) {
			return
		}
		records = min(records, limit+minLookaheadRecords)
	}
	ctx, cancel := context.WithTimeout(ctx, lookaheadTimeout)
	defer cancel()
	latestMs := time.Now().Add(maxClockSkew).UnixMilli()
	var eg errgroup.Group
	eg.SetLimit(mergeConcurrency)
	for _, l := range lanes {
		eg.Go(func() error {
			l.correctTimes(l.peek(ctx, records, max(lookaheadBytes/len(lanes), minReadBytes)), latestMs)
			return nil
		})
	}
	_ = eg.Wait()
}

// peek returns the first records of the lane without their content, and does not move the lane.
func (l *lane) peek(ctx context.Context, maxRecords, maxBytes int) (records []Record) {
	if l.remaining() < 2 {
		return nil
	}
	ahead := lane{scope: l.scope, partition: l.partition, backward: l.backward, from: l.from, to: l.to, span: minLookaheadRecords, timesOnly: true}
	s := step{matcher: newMatcher(Filter{}), maxBytes: maxReadBytes, readBytes: minReadBytes}
	for ahead.remaining() > 0 && len(records) < maxRecords && (maxBytes > 0 || len(records) < 2) && ctx.Err() == nil {
		s.maxRecords, s.windowBytes = maxRecords-len(records), max(maxBytes, minReadBytes)
		found, err := ahead.next(ctx, s)
		if err != nil {
			break
		}
		if len(found) == 0 && l.hasRange() { // The next record of the range can be far away.
			if maxBytes -= s.readBytes; maxBytes <= 0 {
				break
			}
		}
		for i := range found {
			maxBytes -= found[i].SizeBytes
		}
		records = append(records, found...)
	}
	return records
}

// correctTimes gives each record that is out of order the time of a record behind it.
//
// That record may itself be the stray one, and must not pull its whole lane ahead of the others. It is therefore
// discarded once too many records contradict it, and a timestamp after latestMs is never used.
func (l *lane) correctTimes(records []Record, latestMs int64) {
	var ordered []int64 // the times of the records that are in order, nearest last
	strays, allowed := 0, strayRun
	l.corrected = make(map[int64]int64)
	for _, r := range slices.Backward(records) {
		if t := l.timeOf(&r.Record); len(ordered) == 0 || t <= ordered[len(ordered)-1] {
			if r.TimestampMs <= latestMs {
				ordered, strays, allowed = append(ordered, t), 0, strayRun
			}
			continue
		}
		l.corrected[r.Offset] = ordered[len(ordered)-1]
		if strays++; strays == allowed {
			ordered, allowed = ordered[:len(ordered)-1], 2*allowed
		}
	}
}
