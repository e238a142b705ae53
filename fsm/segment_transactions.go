package fsm

import (
	"math"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// SegmentTransactions summarizes the transactions that a segment's index lists, so that most reads need not load it. It is
// zero if the partition had no transactional records before the segment was uploaded.
type SegmentTransactions struct {
	// UnstableFrom is the first offset of the oldest open part. It is valid if HasOpen is set.
	UnstableFrom int64
	// AbortedFrom is the lowest first offset of an aborted range. It is valid if HasAborted is set.
	AbortedFrom int64
	// DataEnd is valid if Present is set. Use Segment.DataEnd to read it.
	DataEnd int64

	Present, HasOpen, HasAborted bool
	// Abandoned means that a recovery has aborted the open parts, because the partition ended with this segment. The object
	// does not record it, so Segment.Ref omits it.
	Abandoned bool
}

func newSegmentTransactions(t *metav1.SegmentTransactions) SegmentTransactions {
	if t == nil {
		return SegmentTransactions{}
	}
	return SegmentTransactions{
		UnstableFrom: t.GetUnstableFrom(), AbortedFrom: t.GetAbortedFrom(), DataEnd: t.GetDataEnd(),
		Present: true, HasOpen: t.UnstableFrom != nil, HasAborted: t.AbortedFrom != nil, Abandoned: t.GetAbandoned(),
	}
}

func (t *SegmentTransactions) proto() *metav1.SegmentTransactions {
	if !t.Present {
		return nil
	}
	out := &metav1.SegmentTransactions{DataEnd: t.DataEnd}
	if t.HasOpen {
		out.UnstableFrom = new(t.UnstableFrom)
	}
	if t.HasAborted {
		out.AbortedFrom = new(t.AbortedFrom)
	}
	return out
}

// fits reports whether the summary can belong to a segment with the given end offset.
func (t SegmentTransactions) fits(end int64) bool {
	return min(t.UnstableFrom, t.AbortedFrom, t.DataEnd) >= 0 && t.UnstableFrom < end && t.AbortedFrom < end && t.DataEnd <= end
}

// StableEnd returns the offset below which every transaction was decided when the segment was uploaded or abandoned. It
// may be below the base offset of the segment.
func (s *Segment) StableEnd() int64 {
	if s.Transactions.HasOpen && !s.Transactions.Abandoned {
		return s.Transactions.UnstableFrom
	}
	return s.EndOffset
}

// DataEnd returns the offset after the partition's newest record, up to the end of the segment, that is committed or not
// transactional.
func (s *Segment) DataEnd() int64 {
	if s.Transactions.Present {
		return s.Transactions.DataEnd
	}
	return s.EndOffset
}

// ListsAbortedBelow reports whether the segment's index lists an aborted range or an abandoned part that begins below offset.
func (s *Segment) ListsAbortedBelow(offset int64) bool {
	return s.abortedFrom() < offset
}

// abortedFrom returns the lowest first offset of an aborted range or an abandoned part, or math.MaxInt64 if there is none.
func (s *Segment) abortedFrom() int64 {
	from := int64(math.MaxInt64)
	if s.Transactions.HasAborted {
		from = s.Transactions.AbortedFrom
	}
	if s.Transactions.Abandoned {
		from = min(from, s.Transactions.UnstableFrom)
	}
	return from
}

// StableEnd returns the offset below which the segments have the outcome of every transaction. It is between the log start
// offset and NextBase.
func (p *Partition) StableEnd() int64 {
	if n := len(p.Segments); n > 0 {
		return max(p.Segments[n-1].StableEnd(), p.LogStart)
	}
	return p.NextBase()
}

// DataEnd returns the offset after the newest uploaded record that is committed or not transactional. It is between the log
// start offset and NextBase.
func (p *Partition) DataEnd() int64 {
	if n := len(p.Segments); n > 0 {
		return max(p.Segments[n-1].DataEnd(), p.LogStart)
	}
	return p.NextBase()
}

// HasTransactions reports whether the segments may contain transactional records or markers. The answer is usually in the
// last segment, because every upload after the first transactional record has a summary.
func (p *Partition) HasTransactions() bool {
	for i := range slices.Backward(p.Segments) {
		if s := &p.Segments[i]; !IsLost(s.Object) {
			return s.Transactions.Present
		}
	}
	return false
}

// keepsTransactions reports whether seg describes the transactions of the run that it replaces. Only compaction may drop
// aborted ranges, except for those that end below the base offset of seg.
func keepsTransactions(run []Segment, seg *Segment, compacted bool) bool {
	if last := &run[len(run)-1]; seg.StableEnd() != last.StableEnd() || seg.DataEnd() != last.DataEnd() {
		return false
	}
	return !slices.ContainsFunc(run, func(s Segment) bool {
		needsRanges := !compacted && s.BaseOffset >= seg.BaseOffset
		return s.Transactions.Present && !seg.Transactions.Present || needsRanges && seg.abortedFrom() > s.abortedFrom()
	})
}
