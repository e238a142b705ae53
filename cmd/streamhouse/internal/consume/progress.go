package consume

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/client"
)

// sumsPerTimeout is how often noteSkipping looks at all partitions within one idle timeout.
const sumsPerTimeout = 10

// setReading sets the partitions whose progress the session tracks.
func (r *session) setReading(tps []client.TopicPartition) { r.reading, r.unfinished = tps, tps }

// atEnds reports whether all partitions that are being read are at their ends. It checks no partition again that has
// reached its end, so whoever moves an end or seeks backward must call setReading.
func (r *session) atEnds() bool {
	if r.ends == nil || len(r.reading) == 0 || len(r.buffered) > 0 {
		return false
	}
	for len(r.unfinished) > 0 && r.atEnd(r.unfinished[0]) {
		r.unfinished = r.unfinished[1:]
	}
	return len(r.unfinished) == 0
}

func (r *session) atEnd(tp client.TopicPartition) bool {
	end := r.ends[tp.Partition]
	at, err := r.consumer.Position(tp)
	if err != nil || end != unknownEnd {
		return err == nil && at >= end
	}
	r.reached = at
	lag, err := r.consumer.Lag(tp)
	return err == nil && lag == 0 || r.reachedUntil()
}

// beforeEnds drops the records at or beyond the end offsets.
func (r *session) beforeEnds(records []client.Record) []client.Record {
	if r.ends == nil {
		return records
	}
	return slices.DeleteFunc(records, func(rec client.Record) bool {
		end := r.ends[rec.Partition]
		if current := r.rounds[rec.Partition]; current != nil {
			current.observe(rec.Offset, end)
		}
		if end == unknownEnd {
			until, ok := r.job.Until.Offset()
			return ok && rec.Offset >= until
		}
		return rec.Offset >= end
	})
}

// noteSkipping treats a position that advances without records as progress, because skipping a large aborted transaction
// can take longer than the idle timeout.
func (r *session) noteSkipping() {
	if r.lastPoll.Sub(r.lastSum) < r.idleTimeout/sumsPerTimeout {
		return
	}
	var sum int64
	for _, tp := range r.reading {
		if at, err := r.consumer.Position(tp); err == nil {
			sum += max(at, 0)
		}
	}
	if sum > r.positionSum {
		r.lastRecords = r.lastPoll
	}
	r.positionSum, r.lastSum = sum, r.lastPoll
}

// checkProgress returns an error if no records have arrived within the idle timeout. With --follow, a topic may be
// idle, so checkProgress fails only if the leaders do not respond either.
func (r *session) checkProgress(ctx context.Context, parts []int32) error {
	if time.Since(r.lastRecords) < r.idleTimeout {
		return nil
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, min(probeTimeout, r.job.Timeout))
	defer cancel()
	_, err := listOffsets(timeoutCtx, r.admin, r.job.Topic, client.LogEnd, parts...)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return fmt.Errorf("no response for %s: %w", r.idleTimeout, err)
	case !r.job.Follow:
		return fmt.Errorf("more records exist, but none arrived for %s; older records are read from the object store, so check its state with streamhouse cluster status", r.idleTimeout)
	default:
		r.lastRecords = time.Now()
		return nil
	}
}
