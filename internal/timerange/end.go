package timerange

import "time"

// No index holds the lowest timestamp of a segment, so only a scan to the end of a partition is certain to find every
// record of a range. That scan would read a month of records for one hour of last month. It may stop earlier if all of
// the following hold:
//
//  1. It has passed the uploads of the hour after the range.
//  2. It has passed each segment whose timestamps show that it was written late, as in a backfill or a mirror's first
//     copy, and that may reach back into the range.
//  3. The uploaded records that it would skip are too many to simply read them.
//  4. The next ProbeRecords records are all later than the range.
//
// A record is then missed only if it arrived more than an hour after the range, and either awaits its upload or
// shares its segment with current records, as it may after a merge. A reader that stops early must say so.
const (
	// MaxDelay is how long after the end of a range a record may be uploaded, and still be found for certain.
	MaxDelay = time.Hour
	// MinSkippedBytes is the size of the remaining segments up to which a partition is scanned to its end.
	MinSkippedBytes = 64 << 20
	// ProbeRecords is the number of records that must be later than the range at an early end.
	ProbeRecords = 10_000
)

// Segment summarizes uploaded records.
type Segment struct {
	EndOffset int64
	SizeBytes uint64
	// FirstUploadMs is when the first record was uploaded, and MaxTimestampMs is the highest timestamp.
	FirstUploadMs, MaxTimestampMs int64
}

// EndFinder applies the first three conditions to the segments of one partition.
type EndFinder struct {
	untilMs int64
	// end is the candidate, and skippedBytes is the size of the segments after it.
	end          int64
	skippedBytes uint64
	// previousMs is the highest timestamp of the previous segment, and previousLate is set if it met condition 2.
	previousMs   int64
	previousLate bool
}

// NewEndFinder returns a finder for a range that ends at untilMs, in a partition whose log starts at the given offset.
func NewEndFinder(untilMs, logStart int64) *EndFinder {
	return &EndFinder{untilMs: untilMs, end: logStart}
}

// Covers reports whether the scan must include the records that were uploaded at the given time.
func (f *EndFinder) Covers(uploadMs int64) bool { return uploadMs-MaxDelay.Milliseconds() <= f.untilMs }

// Add considers the next segment, in the order of offsets.
func (f *EndFinder) Add(s Segment) {
	late := s.MaxTimestampMs < s.FirstUploadMs-MaxDelay.Milliseconds() && (f.Covers(s.MaxTimestampMs) || s.MaxTimestampMs < f.previousMs)
	f.skippedBytes += s.SizeBytes
	// The last records of a backfill share their segment with newer ones.
	if f.Covers(s.FirstUploadMs) || late || f.previousLate {
		f.end, f.skippedBytes = s.EndOffset, 0
	}
	f.previousMs, f.previousLate = s.MaxTimestampMs, late
}

// End returns the offset at which the scan may stop if the ProbeRecords records from there on are later than the range.
// It returns false if the scan must continue to the end of the partition.
func (f *EndFinder) End() (offset int64, early bool) { return f.end, f.skippedBytes > MinSkippedBytes }
