package share

import (
	"cmp"
	"slices"

	"github.com/streamhouse/streamhouse/storage/record"
)

// minTrimBytes is the size below which a batch is cheaper to send than to rebuild.
const minTrimBytes = 4 << 10

// Trim returns a copy of a stored batch that has its records in the sorted ranges, or nil if there are none. The result
// depends only on the arguments, so that an evicted response can be rebuilt.
//
// Trim removes the other records if that needs no decoding. Small fetches and scattered records, as in an ordered queue,
// would otherwise send each batch many times.
func Trim(b record.Batch, ranges []Range) record.Batch {
	first, last := b.BaseOffset(), b.NextOffset()-1
	if ranges = RangesFrom(ranges, first); len(ranges) == 0 || ranges[0].First > last {
		return nil
	}
	whole := ranges[0].First <= first && ranges[0].Last >= last
	if whole || len(b) < minTrimBytes || b.Compression() != record.None || b.Sparse() {
		return slices.Clone(b)
	}
	trimmed, err := b.Slice(func(yield func(first, last int64) bool) {
		for _, r := range ranges {
			if r.First > last || !yield(max(r.First, first), min(r.Last, last)) {
				return
			}
		}
	})
	if err != nil { // The consumer reports the corrupt batch.
		return slices.Clone(b)
	}
	return trimmed
}

// RangesFrom returns those of the sorted ranges that end at or after an offset.
func RangesFrom(ranges []Range, offset int64) []Range {
	i, _ := slices.BinarySearchFunc(ranges, offset, func(r Range, offset int64) int { return cmp.Compare(r.Last, offset) })
	return ranges[i:]
}
