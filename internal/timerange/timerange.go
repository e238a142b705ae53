// Package timerange decides which records belong to a range of time, and which offsets a reader must scan for them. The
// command line and the HTTP API share it.
//
// Producers choose the timestamps, so any record can have any time. A reader therefore scans from the first record that
// is not older than the range to the offset that an EndFinder returns, in either direction, and keeps the records that
// the Range contains.
package timerange

import "math"

// Range holds the times from FromMs up to, but not including, UntilMs. Both are Unix milliseconds.
type Range struct {
	FromMs, UntilMs int64
}

// All returns the range that contains every record. Set one field or both to narrow it.
func All() Range { return Range{FromMs: math.MinInt64, UntilMs: math.MaxInt64} }

// HasEnd reports whether the range excludes any later time.
func (r Range) HasEnd() bool { return r.UntilMs != math.MaxInt64 }

// Reversed reports whether the range ends before it starts.
func (r Range) Reversed() bool { return r.UntilMs < r.FromMs }

// Contains reports whether a record with the given timestamp belongs to the range.
func (r Range) Contains(timestampMs int64) bool {
	return timestampMs >= r.FromMs && (timestampMs < r.UntilMs || !r.HasEnd())
}
