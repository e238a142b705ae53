package consume

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/internal/timerange"
)

// maxListedStops limits the partitions that the note about an early stop names.
const maxListedStops = 4

// Reversed reports whether until is before from in every partition.
func Reversed(from, until client.Position) bool {
	// The text of an offset or of a count from the end is a number.
	first, fromErr := strconv.ParseInt(from.String(), 10, 64)
	last, untilErr := strconv.ParseInt(until.String(), 10, 64)
	switch {
	case fromErr == nil && untilErr == nil:
		return isOffset(from) == isOffset(until) && last < first
	case from == client.LogEnd || until == client.LogStart:
		return from != until
	default:
		return timesBetween(from, until).Reversed()
	}
}

// timesBetween returns the range between those of two positions that are times.
func timesBetween(from, until client.Position) timerange.Range {
	times := timerange.All()
	if t, ok := from.Time(); ok {
		times.FromMs = t.UnixMilli()
	}
	if t, ok := until.Time(); ok {
		times.UntilMs = t.UnixMilli()
	}
	return times
}

// times returns the timestamps to print. A group must not commit past a record that it has not printed, so it gets all.
func (j *Job) times() timerange.Range {
	if j.Group != "" {
		return timerange.All()
	}
	return timesBetween(j.From, j.Until)
}

// inRange drops the records whose timestamps the job excludes.
func (j *Job) inRange(records []client.Record) []client.Record {
	times := j.times()
	if times == timerange.All() {
		return records
	}
	return slices.DeleteFunc(records, func(rec client.Record) bool { return !times.Contains(rec.Timestamp.UnixMilli()) })
}

// lastPosition returns the position beyond which the job reads nothing.
func (j *Job) lastPosition() client.Position {
	if j.times().HasEnd() {
		return client.LogEnd.With(j.Isolation)
	}
	return j.Until.With(j.Isolation)
}

// lowerEnds moves the ends back to where the scan for a range of time may stop. An export must be certain to be
// complete, so it never stops early.
func (r *session) lowerEnds(ctx context.Context, parts []int32) error {
	until, ok := r.job.Until.Time()
	if !ok || r.job.Exhaustive || r.job.Export {
		return nil
	}
	ends, err := r.admin.ListRangeEnds(ctx, r.job.Topic, until, r.job.Isolation, parts...)
	r.earlyStops = make(map[int32]int64)
	for p, end := range ends {
		if end < r.ends[p] {
			r.ends[p], r.earlyStops[p] = end, end
		}
	}
	return clienterr.StripAddress(err)
}

// noteEarlyStops names the offsets at which the scan for a range of time has stopped before the end.
func (r *session) noteEarlyStops() {
	if len(r.earlyStops) == 0 || r.sink.Full() {
		return
	}
	var stops []string
	for i, p := range slices.Sorted(maps.Keys(r.earlyStops)) {
		if i == maxListedStops {
			stops = append(stops, fmt.Sprintf("and %d more", len(r.earlyStops)-i))
			break
		}
		stops = append(stops, fmt.Sprintf("partition %d at offset %d", p, r.earlyStops[p]))
	}
	r.logf("stopped reading %s; records that arrived more than an hour after --until may follow, and --exhaustive finds them",
		strings.Join(stops, ", "))
}
