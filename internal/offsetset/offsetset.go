// Package offsetset represents sets of offsets that consist of few long runs, such as the settled records of a queue.
//
// An encoded set is a sequence of pairs of unsigned varints: the distance of a range from the end of the previous one, or
// from 0, and its length. It is stored in the metadata and sent to mirrors, so the encoding must not change.
package offsetset

import (
	"cmp"
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"slices"
)

// MaxBytes limits the size of an encoded set.
const MaxBytes = 1 << 20

// Range is the offsets from From up to but not including To.
type Range struct{ From, To int64 }

// Set is a sorted list of ranges, which are not empty and do not touch. Only Add modifies its receiver.
type Set []Range

// Below returns the offsets from 0 up to end.
func Below(end int64) (s Set) {
	s.Add(0, end)
	return s
}

// Add adds a range that starts at or after the start of the last one.
func (s *Set) Add(from, to int64) {
	if n := len(*s); n > 0 && from <= (*s)[n-1].To {
		(*s)[n-1].To = max((*s)[n-1].To, to)
	} else if from < to {
		*s = append(*s, Range{from, to})
	}
}

// From returns the ranges that end after an offset. The first one may start before it.
func (s Set) From(offset int64) Set {
	i, _ := slices.BinarySearchFunc(s, offset, func(r Range, offset int64) int { return cmp.Compare(r.To-1, offset) })
	return s[i:]
}

// Skip returns the first offset at or after the given one that is not in the set.
func (s Set) Skip(offset int64) int64 {
	if s = s.From(offset); len(s) > 0 && s[0].From <= offset {
		return s[0].To
	}
	return offset
}

// Contains reports whether the set has an offset.
func (s Set) Contains(offset int64) bool { return s.Skip(offset) > offset }

// Overlaps reports whether the set has an offset in [from, to).
func (s Set) Overlaps(from, to int64) bool {
	s = s.From(from)
	return len(s) > 0 && max(s[0].From, from) < to
}

// End returns the offset after the highest one, or 0 if the set is empty.
func (s Set) End() int64 {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].To
}

// Missing iterates over the ranges in [from, to) that are not in the set.
func (s Set) Missing(from, to int64) iter.Seq[Range] {
	return func(yield func(Range) bool) {
		at := from
		for _, r := range s.From(from) {
			if r.From >= to {
				break
			}
			if r.From > at && !yield(Range{at, r.From}) {
				return
			}
			at = r.To
		}
		if at < to {
			yield(Range{at, to})
		}
	}
}

// Count returns the number of offsets in the set.
func (s Set) Count() (n int64) {
	for _, r := range s {
		n += r.To - r.From
	}
	return n
}

// CountMissing returns the number of offsets in [from, to) that are not in the set.
func (s Set) CountMissing(from, to int64) (n int64) {
	for r := range s.Missing(from, to) {
		n += r.To - r.From
	}
	return n
}

// Within returns the offsets of the set in [from, to).
func (s Set) Within(from, to int64) (out Set) {
	for _, r := range s.From(from) {
		if r.From >= to {
			break
		}
		out.Add(max(r.From, from), min(r.To, to))
	}
	return out
}

// Without returns the offsets that the other set lacks.
func (s Set) Without(other Set) (out Set) {
	for _, r := range s {
		out = slices.AppendSeq(out, other.Missing(r.From, r.To))
	}
	return out
}

// Intersect returns the offsets that are in both sets.
func (s Set) Intersect(other Set) Set { return s.Without(s.Without(other)) }

// Union returns the offsets that are in either set.
func (s Set) Union(other Set) (out Set) {
	all := slices.Concat(s, other)
	slices.SortFunc(all, func(a, b Range) int { return cmp.Compare(a.From, b.From) })
	for _, r := range all {
		out.Add(r.From, r.To)
	}
	return out
}

// Encode returns the encoding of the set. If that would exceed MaxBytes, it encodes a subset that favors long ranges.
func (s Set) Encode() []byte {
	for shortest := uint64(1); ; shortest *= 2 {
		var out []byte
		var end int64
		for _, r := range s {
			// Ranges of the same length are kept for as long as they fit, so that a set loses little to a small excess.
			if n := uint64(r.To - r.From); n >= 2*shortest || n >= shortest && len(out) < MaxBytes-MaxBytes/8 {
				out, end = binary.AppendUvarint(binary.AppendUvarint(out, uint64(r.From-end)), n), r.To
			}
		}
		if len(out) <= MaxBytes {
			return out
		}
	}
}

var errMalformed = errors.New("malformed set of offsets")

// Decode is the inverse of Encode.
func Decode[T string | []byte](encoded T) (s Set, err error) {
	if len(encoded) > MaxBytes {
		return nil, errMalformed
	}
	data, end := []byte(encoded), int64(0)
	advance := func() bool {
		v, n := binary.Uvarint(data)
		if n <= 0 || v > uint64(math.MaxInt64-end) {
			return false
		}
		data, end = data[n:], end+int64(v)
		return true
	}
	for len(data) > 0 {
		if !advance() {
			return nil, errMalformed
		}
		from := end
		if !advance() {
			return nil, errMalformed
		}
		s.Add(from, end)
	}
	return s, nil
}
