package browse

import (
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// maxSpanGrowth limits how fast the window of a backward lane grows from one step to the next.
	maxSpanGrowth = 8
	// maxSpan keeps the size of a window from overflowing.
	maxSpan = 1 << 62
)

// lane is the part of a partition that a request has yet to read: the offsets in [from, to). A forward lane advances
// from, and a backward lane lowers to. Only one goroutine at a time may use a lane.
type lane struct {
	*scope
	partition int32
	backward  bool
	from, to  int64
	// span is the number of offsets in the next window of a backward lane, or 0 before the first step.
	span int64
	// batchOffsets is the length of the batch that was read last. A smaller window costs as much to read.
	batchOffsets int64
	// expired counts the offsets that were deleted before a forward lane reached them.
	expired int64
	// gaps holds the lost offsets that reads have met, by the end of their segment. A read may go further than the lane
	// finally moves, and meet a gap again, so a counter would not be exact.
	gaps map[int64]gap
	// examined counts the records of the time range that next has removed from the lane, whether they matched or not.
	examined int64
	// corrected holds the times that replace stray timestamps in a merge, by offset.
	corrected map[int64]int64
	// timesOnly omits the content of the returned records.
	timesOnly bool
	// extensions counts how often extend has moved the end.
	extensions int
	// endsEarly means that the time range has lowered to.
	endsEarly bool
}

// gap is a range of offsets, [from, to), whose records were lost before a recovery.
type gap struct {
	from, to int64
	err      error
}

// step describes how much of a lane to read at a time, and which records to return.
type step struct {
	matcher *matcher
	// The result has at most maxRecords records and maxBytes, but the first record may exceed maxBytes.
	maxRecords, maxBytes int
	// readBytes is the size of a read. A backward step aims at a window of windowBytes.
	readBytes, windowBytes int
	// reserves makes each read reserve its own memory, because the request has reserved none.
	reserves bool
	// accept may end a forward step before a matching record, which saves copying it.
	accept func(*record.Record) bool
	// onRead is called after each read with its size, once its memory is released. An error ends the step.
	onRead func(ctx context.Context, bytes int) error
	// timeline, unless it is nil, gets the stamp of each examined record.
	timeline *timeline
	// aligns lets a backward window grow to the start of its first batch, which the next window would read again.
	aligns bool
	// slack is how many offsets before its own a read may examine to that end.
	slack int64
}

// remaining returns the number of offsets in the lane.
func (l *lane) remaining() int64 { return max(l.to-l.from, 0) }

// position returns the offset that a cursor stores for the lane.
func (l *lane) position() int64 {
	if l.backward {
		return l.to
	}
	return l.from
}

// farEnd returns the position of the lane once it is empty.
func (l *lane) farEnd() int64 {
	if l.backward {
		return min(l.from, l.to)
	}
	return max(l.from, l.to)
}

// positionOf returns the position of the lane when the record at offset comes next.
func (l *lane) positionOf(offset int64) int64 {
	if l.backward {
		return offset + 1
	}
	return offset
}

// ordered complements an offset or a time in a backward lane, so that it increases along every lane.
func (l *lane) ordered(v int64) int64 {
	if l.backward {
		return ^v
	}
	return v
}

// orderedPosition returns the ordered offset of the record that comes next at a position.
func (l *lane) orderedPosition(position int64) int64 {
	if l.backward {
		return ^(position - 1)
	}
	return position
}

// timeOf returns the time by which a merge ranks a record. It is complemented in a backward lane.
func (l *lane) timeOf(r *record.Record) int64 {
	if t, ok := l.corrected[r.Offset]; ok {
		return t
	}
	return l.ordered(r.TimestampMs)
}

// skipped returns how many of the offsets that have left the lane were lost, or deleted before they could be read.
func (l *lane) skipped() int64 {
	n := l.expired
	for _, g := range l.gaps {
		if l.backward {
			n += max(g.to-max(g.from, l.to), 0)
		} else {
			n += max(min(g.to, l.from)-g.from, 0)
		}
	}
	return n
}

// noteGap records the lost offsets of a read that lie within the lane.
func (l *lane) noteGap(f fetch.TopicRead) {
	if f.Lost == nil || f.LostFrom >= l.to {
		return
	}
	g := gap{f.LostFrom, min(f.Offset, l.to), f.Lost}
	if known, ok := l.gaps[f.Offset]; ok {
		g.from, g.to = min(g.from, known.from), max(g.to, known.to)
	}
	if l.gaps == nil {
		l.gaps = make(map[int64]gap)
	}
	l.gaps[f.Offset] = g
}

// next removes some offsets from the lane, and returns the matching records among them in the lane's direction.
func (l *lane) next(ctx context.Context, s step) ([]Record, error) {
	if err := l.skipOlder(ctx); err != nil || l.remaining() == 0 {
		return nil, err
	}
	if l.backward {
		return l.nextBackward(ctx, s)
	}
	var out []Record
	size := 0
	got, err := l.read(ctx, l.from, s, func(r *record.Record) bool {
		if len(out) == s.maxRecords || s.accept != nil && !s.accept(r) {
			return false
		}
		copied := l.export(ctx, r)
		copied.ordinal = l.examined
		if size += copied.cost(); size > s.maxBytes && len(out) > 0 {
			return false
		}
		out = append(out, copied)
		return true
	})
	if err != nil {
		return nil, err
	}
	l.expired += max(min(got.logStart, l.to)-l.from, 0)
	l.from = got.next
	return out, nil
}

// nextBackward reads a window at the end of the lane.
//
// Logs and the prefetcher work only forward, so the window is scanned forward, and only its newest matches are kept.
// The size of a window is chosen in offsets, but neither the size of the records nor the gaps that compaction has left
// are known in advance. Each window therefore scales the next one toward windowBytes, which crosses a gap in a
// logarithmic number of steps. If a window turns out to be far too large, it is abandoned, and the next step tries the
// newer half of its unread part.
func (l *lane) nextBackward(ctx context.Context, s step) ([]Record, error) {
	if l.span == 0 {
		l.span = int64(s.maxRecords)
	}
	start := max(l.from, l.to-l.span)
	var kept []Record
	var preceding []int64 // for each kept record, the number of records before it in the window
	examined := l.examined
	keptBytes, windowBytes, dropped := 0, 0, false
	keep := func(r *record.Record) bool {
		kept, preceding = append(kept, l.export(ctx, r)), append(preceding, l.examined-examined)
		keptBytes += kept[len(kept)-1].cost()
		for len(kept) > s.maxRecords || keptBytes > s.maxBytes && len(kept) > 1 {
			keptBytes -= kept[0].cost()
			kept[0], kept, preceding, dropped = Record{}, kept[1:], preceding[1:], true
		}
		if dropped && s.timeline != nil {
			s.timeline.discardBelow(kept[0].Offset)
		}
		return true
	}
	if s.aligns {
		s.slack = min(l.to-start, start-l.from)
	}
	for offset := start; offset < l.to; s.slack = 0 {
		if windowBytes > 2*s.windowBytes {
			l.span, l.examined = (l.to-offset+1)/2, examined
			if s.timeline != nil {
				s.timeline.discard()
			}
			return nil, nil
		}
		got, err := l.read(ctx, offset, s, keep)
		if err != nil {
			return nil, err
		}
		start -= got.earlier
		offset, windowBytes, l.from = got.next, windowBytes+got.recordBytes, max(l.from, got.logStart)
	}
	for i := range kept {
		kept[i].ordinal = l.examined - preceding[i] - 1
	}
	if dropped {
		l.examined -= preceding[0]
		l.span, l.to = l.to-kept[0].Offset, kept[0].Offset
	} else {
		growth := min(float64(s.windowBytes)/float64(max(windowBytes, 1)), maxSpanGrowth)
		l.span, l.to = int64(min(float64(l.to-start)*growth, maxSpan))+1, start
	}
	slices.Reverse(kept)
	return kept, nil
}

// readResult describes one read of a lane.
type readResult struct {
	next     int64 // where the next read starts
	logStart int64
	earlier  int64 // how much of the slack the read has used
	// recordBytes is about the uncompressed size of the records that were read.
	recordBytes int
}

// read reads once at offset, and calls visit with each matching record before the end of the lane. If visit returns
// false, the next read starts at that record.
func (l *lane) read(ctx context.Context, offset int64, s step, visit func(*record.Record) bool) (readResult, error) {
	f, release, err := l.fetch(ctx, offset, s)
	if err != nil {
		return readResult{}, err
	}
	size := len(f.Batches)
	if size == 0 && f.Offset == offset {
		release()
		return readResult{}, reason.New(reason.NoLeader, "no replica of topic %q, partition %d has offset %d", l.Topic, l.partition, offset)
	}
	l.noteGap(f)
	if f.Offset != offset {
		s.slack = 0
	}
	got, err := func() (readResult, error) {
		defer release()
		return l.decode(ctx, f, s, visit)
	}()
	if err == nil && s.onRead != nil {
		err = s.onRead(ctx, size)
	}
	return got, err
}

// decode is the part of read that examines the records.
func (l *lane) decode(ctx context.Context, f fetch.TopicRead, s step, visit func(*record.Record) bool) (readResult, error) {
	const minRecordBytes = 8
	err := l.browser.decoders.acquire(ctx)
	if err != nil {
		return readResult{}, err
	}
	defer l.browser.decoders.release()
	got := readResult{next: min(f.Offset, l.to), logStart: f.LogStart}
	var current record.Record // declared once, because it escapes
	if l.schemas != nil || l.KeyFormat != "" || l.ValueFormat != "" {
		s.matcher.decodeKey = func(r *record.Record) *registry.Decoded { return l.decodeKey(ctx, r) }
		s.matcher.decodeValue = func(r *record.Record) *registry.Decoded { return l.decodeValue(ctx, r) }
	}
	for rest := f.Batches; len(rest) > 0 && got.next < l.to; {
		var batch record.Batch
		if batch, rest, err = record.ParseStored(rest); err != nil {
			return got, l.undecodable(err)
		}
		if earlier := got.next - max(batch.BaseOffset(), f.LogStart); earlier > 0 && earlier <= s.slack {
			got.next, got.earlier = got.next-earlier, earlier
		}
		l.batchOffsets, s.slack = batch.NextOffset()-batch.BaseOffset(), 0
		for current, err = range batch.All() {
			if err != nil {
				return got, l.undecodable(err)
			}
			if current.Offset < got.next {
				continue
			}
			if current.Offset >= l.to {
				break
			}
			size := minRecordBytes + contentBytes(&current)
			if got.recordBytes += size; !l.times.Contains(current.TimestampMs) {
				continue
			}
			matches := s.matcher.matches(&current)
			if matches && !visit(&current) {
				got.next = current.Offset
				return got, nil
			}
			l.examined++
			if s.timeline != nil {
				s.timeline.add(stamp{current.Offset, l.ordered(current.TimestampMs), int32(size), matches})
			}
		}
		got.next = min(max(got.next, batch.NextOffset()), l.to)
		if err := ctx.Err(); err != nil { // a read of compressed batches can expand to gigabytes
			return got, err
		}
	}
	return got, nil
}

func (l *lane) undecodable(err error) error {
	e := reason.New(reason.CorruptData, "failed to read topic %q, partition %d: %s", l.Topic, l.partition, err)
	e.Cause = err
	return e
}
