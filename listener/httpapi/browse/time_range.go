package browse

import (
	"context"
	"math"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/timerange"
)

// rangePageBytes limits what a page reads in search of the records of its time range, so that it meets its deadline.
const rangePageBytes = 256 << 20

// times returns the time range of the position, or an error if it is reversed.
func (p Position) times() (timerange.Range, error) {
	r := timerange.All()
	if p.SinceMs != nil {
		r.FromMs = *p.SinceMs
	}
	if p.UntilMs != nil {
		r.UntilMs = *p.UntilMs
	}
	if r.Reversed() {
		return r, reason.Invalid("until_ms", "got %d; must not be before since_ms, which is %d", r.UntilMs, r.FromMs)
	}
	return r, nil
}

// hasRange reports whether the request leaves out the records of any time.
func (s *scope) hasRange() bool { return s.times != timerange.All() }

// narrow shrinks the lanes of the scope to the offsets that can hold records of its time range. It returns the
// partitions that are not read to their end.
func (s *scope) narrow(ctx context.Context, lanes []*lane, bounds []fetch.Bounds, exhaustive bool) (early []int32, err error) {
	numbers := s.partitions()
	if s.times.FromMs != math.MinInt64 {
		starts, err := s.reader.FindTime(ctx, numbers, s.times.FromMs)
		if err != nil {
			return nil, err
		}
		for i, l := range lanes {
			l.from = max(l.from, min(starts[i], l.to))
		}
	}
	if exhaustive || !s.times.HasEnd() {
		return nil, nil
	}
	ends := make([]int64, len(bounds))
	for i, b := range bounds {
		ends[i] = b.End
	}
	if ends, err = s.reader.RangeEnds(ctx, numbers, ends, s.times.UntilMs); err != nil {
		return nil, err
	}
	for i, l := range lanes {
		if ends[i] < min(l.to, bounds[i].End) {
			l.to, l.endsEarly, early = max(ends[i], l.from), true, append(early, l.partition)
		}
	}
	return early, nil
}

// skipOlder moves the lane past the segments whose records all precede the time range. One record from the future
// makes a range start early, and these segments follow it.
func (l *lane) skipOlder(ctx context.Context) error {
	if l.times.FromMs == math.MinInt64 {
		return nil
	}
	ref, err := l.browser.broker.Locator().PartitionWithID(ctx, l.Topic, l.partition, l.reader.Topic().PartitionIDs[l.partition])
	if err != nil {
		return err
	}
	for l.remaining() > 0 {
		offset := l.from
		if l.backward {
			offset = l.to - 1
		}
		s, ok := ref.Partition.FindSegment(offset)
		switch {
		case !ok || s.MaxTimestampMs >= l.times.FromMs || fsm.IsLost(s.Object):
			return nil
		case l.backward:
			l.to = max(s.BaseOffset, l.from)
		default:
			l.from = min(s.EndOffset, l.to)
		}
	}
	return nil
}
