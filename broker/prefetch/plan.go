package prefetch

import (
	"iter"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/cache"
)

const (
	// minSegmentCost is the least that a segment takes from a window, because even a tiny one may need a request.
	minSegmentCost = 32 << 10
	// maxSegments limits the number of segments in a window.
	maxSegments = 64
	// replanSteps is how often a window is moved while the reader passes through it. Moving a large window for each
	// small read would cost more than the read.
	replanSteps = 16
)

// plan records what a reader has claimed.
type plan struct {
	// nextRead is what the read at offset needs: the batches, and the index unless it is decoded already.
	nextRead  []cache.Range
	offset    int64
	maxBytes  int
	estimated bool // the position of the batches is a guess, because the index is not decoded yet

	object    string // of the segment in which the claims start
	window    int64
	unplanned int64 // what the reader has consumed since the claims were set
}

func costOf(segmentBytes int64) int64 { return max(segmentBytes, minSegmentCost) }

func dataOf(s *fsm.Segment) cache.Range {
	return cache.Range{Object: s.Object, Offset: int64(s.Position), Length: int64(s.SizeBytes)}
}

func indexOf(s *fsm.Segment) cache.Range {
	return cache.Range{Object: s.Object, Offset: int64(s.IndexPosition), Length: int64(s.IndexBytes)}
}

// segmentsFrom yields and counts the segments with records from first up to end, among at most limit segments. It stops
// at lost records, and at a sealed segment whose entry is not cached. It starts to download that entry.
func (h *History) segmentsFrom(p *fsm.Partition, first *fsm.Segment, end int64, limit int) iter.Seq2[int, *fsm.Segment] {
	return func(yield func(int, *fsm.Segment) bool) {
		if first.SizeBytes > 0 && !yield(0, first) || first.EndOffset >= end {
			return
		}
		i := 1
		for s := range h.pages.Ahead(p, first.EndOffset) {
			if i == limit || fsm.IsLost(s.Object) || s.SizeBytes > 0 && !yield(i, s) || s.EndOffset >= end {
				return
			}
			i++
		}
	}
}

// loadEntries starts to download the sealed entries for the n bytes after a read's segment. They must be requested
// before the window reaches them, or it would stop moving for a round trip at the end of each page.
func (h *History) loadEntries(req Request, n int64) {
	for i, s := range h.segmentsFrom(req.Partition, req.Segment, req.End, 2*maxSegments) {
		if i > 0 {
			n -= costOf(dataOf(s).Length)
		}
		if n <= 0 {
			return
		}
	}
}

// planLocked brings a reader's claims up to date for a read, and returns the ranges that are due for prefetching. If
// arriving is set, it also claims the surroundings of the segment.
//
// The claims reach further than the ranges that are due. When a block becomes due, there is therefore a long run of
// claimed blocks behind it, and one large request fetches them all.
func (h *History) planLocked(r *reader, req Request, arriving bool) (due []cache.Range) {
	s, window := req.Segment, h.windowLocked(r)
	moved := r.object != s.Object || r.unplanned > r.window/replanSteps || req.Offset < r.offset
	if moved || r.offset != req.Offset || r.maxBytes < req.MaxBytes {
		moved = moved || r.maxBytes < req.MaxBytes
		h.locate(r, req)
	}
	if !moved && window <= r.window+r.window/replanSteps {
		return nil
	}
	r.object, r.window, r.unplanned = s.Object, window, 0

	readBytes := r.nextRead[0].Length
	reach := readBytes + window
	claimed, inCrowd := reach, r.crowd() > 1
	if inCrowd {
		claimed = max(reach, readBytes+min(h.shareOf(r), h.smallBytes()))
	}
	claims := h.ahead(r, req, claimed, inCrowd || r.sequential())
	if arriving {
		claims = append(claims, h.surroundings(s))
	}
	h.cache.SetClaim(&r.claim, claims)
	if window < readBytes {
		return nil // the reader is new, or the cache has no room for every reader's next read
	}
	h.loadEntries(req, 2*reach)
	return h.ahead(r, req, reach-min(reach/2, 2*h.cache.RequestBytes()), false)
}

// locate determines what a read needs.
func (h *History) locate(r *reader, req Request) {
	s := req.Segment
	position, length, exact := h.segments.Locate(s.Ref(req.Partition.ID), req.Offset, req.MaxBytes)
	r.offset, r.maxBytes, r.estimated = req.Offset, req.MaxBytes, !exact
	r.nextRead = append(r.nextRead[:0], cache.Range{Object: s.Object, Offset: position, Length: length})
	if !exact {
		r.nextRead = append(r.nextRead, indexOf(s))
	}
}

// ahead returns the ranges that hold the next n bytes of a reader, each segment's index before its batches.
//
// With roundUp, the ranges also cover the rest of a small segment, and the segment after the current one if it is small.
// In an object with many partitions, the claims of their readers then adjoin even if the windows are short.
func (h *History) ahead(r *reader, req Request, n int64, roundUp bool) []cache.Range {
	var ranges []cache.Range
	for i, s := range h.segmentsFrom(req.Partition, req.Segment, req.End, maxSegments) {
		data := dataOf(s)
		if i == 0 {
			position := r.nextRead[0].Offset
			data.Offset, data.Length = position, data.Offset+data.Length-position
		}
		whole := roundUp && data.Length <= h.smallBytes()
		if n <= 0 && (!whole || i > 1) {
			break
		}
		if i > 0 || r.estimated {
			ranges = append(ranges, indexOf(s))
		}
		cost := costOf(data.Length)
		if data.Length > n && !whole {
			data.Length = n
			return append(ranges, data)
		}
		ranges, n = append(ranges, data), n-cost
	}
	return ranges
}

// smallBytes returns the size up to which a segment is not worth a request of its own.
func (h *History) smallBytes() int64 { return h.cache.RequestBytes() / 4 }
