package browse

import (
	"cmp"
	"math"
	"slices"
)

// A search ranks a match like a merge: by the latest time up to it in its lane. Every examined record counts, so that
// a lane without matches also shows how far it has come. A stray record does not count, because it would hold back the
// rest of its lane. A record is stray if most of the records in its horizon, and at least two, are older.
//
// Unlike the lookahead of a page, this rule does not depend on where a read or a request ends. A search therefore has
// one order for all limits. Times are complemented in a backward lane, so "later" means older there.

const (
	// minHorizonRecords keeps a single large record from deciding alone.
	minHorizonRecords = 3
	// minChunkStamps is how many stamps a timeline collects before it reduces them to levels, unless two horizons are
	// more.
	minChunkStamps = 1024
)

// horizon limits the records that follow a record in its lane, and decide whether it is stray.
type horizon struct{ records, bytes int }

// horizonOf gives each lane the same share as the lookahead of a page.
func horizonOf(lanes int) horizon {
	return horizon{max(lookaheadRecords/lanes, minLookaheadRecords), max(lookaheadBytes/lanes, minReadBytes)}
}

func (h horizon) full(records, bytes int) bool {
	return records >= h.records || bytes >= h.bytes && records >= minHorizonRecords
}

// stamp is what the order needs to know of an examined record.
type stamp struct {
	offset, time int64
	bytes        int32
	match        bool
}

// level says that the time of a lane is at least time from offset on.
type level struct{ offset, time int64 }

// isStray judges the first of the stamps, which are in the order of their lane.
func (h horizon) isStray(stamps []stamp) bool {
	records, bytes, older := 0, 0, 0
	for _, s := range stamps[1:] {
		if s.time < stamps[0].time {
			older++
		}
		if records, bytes = records+1, bytes+int(s.bytes); h.full(records, bytes) || 2*max(older, records-older) > h.records {
			break // The rest of the horizon cannot change a majority of all of it.
		}
	}
	return older >= 2 && 2*older > records // a single older record can be the stray one itself
}

// judgeable returns how many of the stamps are followed by their whole horizon.
func (h horizon) judgeable(stamps []stamp) int {
	n, bytes := len(stamps), 0
	for ; n > 0 && !h.full(len(stamps)-n, bytes); n-- {
		bytes += int(stamps[n-1].bytes)
	}
	return n
}

// timeline turns the records that a step examines into levels, in constant memory apart from the matches.
//
// A step reads in the order of the offsets, even in a backward lane. The levels of each chunk are therefore independent
// of the other chunks, and consecutive chunks overlap by one horizon. The stamps at the far end of a step lack their
// horizon, so they stay open until the lane's next step.
type timeline struct {
	horizon
	backward bool
	chunk    []stamp // in the order of the offsets
	// farEnd holds the open stamps of a backward step, once its first chunk was reduced.
	farEnd, spare []stamp
	levels        []level
}

// start prepares a step of a lane that has the given open stamps.
func (t *timeline) start(open []stamp) {
	t.discard()
	if !t.backward {
		t.chunk = append(t.chunk, open...)
	}
}

// discard forgets the records of the current step.
func (t *timeline) discard() {
	t.chunk, t.farEnd, t.levels = t.chunk[:0], t.farEnd[:0], t.levels[:0]
}

// discardBelow forgets the levels of the records that a backward step leaves in the lane.
func (t *timeline) discardBelow(offset int64) {
	for len(t.levels) > 0 && t.levels[0].offset < offset {
		t.levels = t.levels[1:]
	}
}

func (t *timeline) add(s stamp) {
	if t.chunk = append(t.chunk, s); len(t.chunk) == max(minChunkStamps, 2*t.records) {
		t.reduceChunk()
	}
}

func (t *timeline) reduceChunk() {
	n := len(t.chunk) - t.records
	t.spare = append(t.spare[:0], t.chunk[n:]...)
	if t.backward {
		slices.Reverse(t.chunk)
		if len(t.farEnd) == 0 {
			t.farEnd = append(t.farEnd, t.chunk[n:]...)
		}
	}
	t.reduce(t.chunk, n)
	t.chunk, t.spare = t.spare, t.chunk
}

// reduce adds a level for each match among the first n stamps, and one for the last of them. It starts at the far end,
// so that it judges only one stamp for each level if the times are in order.
func (t *timeline) reduce(stamps []stamp, n int) {
	for i := n - 1; i >= 0; {
		l := level{stamps[i].offset, math.MinInt64}
		for last := i; i >= 0 && (i == last || !stamps[i].match); i-- {
			if stamps[i].time > l.time && !t.isStray(stamps[i:]) {
				l.time = stamps[i].time
			}
		}
		t.levels = append(t.levels, l)
	}
}

// finish ends a step of l. It returns the levels in the order of the lane, which are valid until the next step, and the
// stamps that are open now.
func (t *timeline) finish(l *lane, wasOpen []stamp) (levels []level, open []stamp) {
	open = t.chunk
	if t.backward {
		slices.Reverse(t.chunk)
		t.chunk = slices.Insert(t.chunk, 0, wasOpen...)
		if open = t.chunk; len(t.farEnd) > 0 {
			t.reduce(t.chunk, len(t.chunk)-t.records)
			open = t.farEnd
		}
		open = slices.DeleteFunc(open, func(s stamp) bool { return s.offset < l.to })
		t.levels = slices.DeleteFunc(t.levels, func(v level) bool { return v.offset < l.to })
	}
	n := len(open)
	if l.remaining() > 0 {
		n = t.judgeable(open)
	}
	t.reduce(open, n)
	slices.SortFunc(t.levels, func(a, b level) int { return cmp.Compare(l.ordered(a.offset), l.ordered(b.offset)) })
	return t.levels, slices.Clone(open[n:])
}
