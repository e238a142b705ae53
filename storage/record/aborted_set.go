package record

import "sort"

// AbortedSet holds aborted ranges by producer id, so that a lookup stays fast if there are many.
type AbortedSet map[int64][]AbortedRange

// NewAbortedSet returns the set of the given ranges, which must be sorted by first offset.
func NewAbortedSet(ranges []AbortedRange) AbortedSet {
	set := make(AbortedSet)
	for _, r := range ranges {
		set[r.ProducerID] = append(set[r.ProducerID], r)
	}
	return set
}

// Contains reports whether a transactional record that a producer wrote at offset is aborted.
func (s AbortedSet) Contains(producerID, offset int64) bool {
	ranges := s[producerID]
	i := sort.Search(len(ranges), func(i int) bool { return ranges[i].First > offset })
	return i > 0 && offset < ranges[i-1].Last
}

// Covers reports whether any range covers a batch; see AbortedRange.Covers.
func (s AbortedSet) Covers(b Batch) bool {
	return b.Transactional() && !b.Control() && s.Contains(b.ProducerID(), b.NextOffset()-1)
}
