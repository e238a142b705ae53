package lag

import (
	"github.com/streamhouse/streamhouse/fsm"
)

// maxAgeStaleMs is how long the age of an earlier position stands in for the age of the current one.
const maxAgeStaleMs = 60_000

// place identifies the oldest unread record of a partition: it is the first record at or after offset. Compaction can
// remove that record, so the place of a compacted offset changes with each compaction pass.
type place struct {
	partitionID uint64
	offset      int64
	compactedMs int64
	// trimmed is set if the group is behind the start of the log, so that its place changes with each trim.
	trimmed bool
	// uncommitted is set if the group has no committed offset. Its consumers may then be anywhere from offset on.
	uncommitted bool
}

func placeOf(p *fsm.Partition, committed int64) place {
	at := place{partitionID: p.ID, offset: p.Expired().Skip(max(committed, p.LogStart)), trimmed: max(committed, 0) < p.LogStart}
	at.uncommitted = committed < 0
	if at.offset < p.CompactedEnd {
		at.compactedMs = p.CompactedMs
	}
	return at
}

// age is what a track knows about the time of the oldest unread record.
type age struct {
	// recordMs is the time of the record at a place, or 0 if none is known. Unless exact is set, it is an estimate from
	// the manifest.
	at       place
	recordMs int64
	exact    bool
	// currentMs is the last time at which the group was seen at that place.
	currentMs int64
}

func (a *age) isExact(at place) bool { return a.exact && a.at == at }

// seconds returns the age of the record at offset. If the group has moved forward since the last lookup, it returns the
// age that the lookup found, because the age of a record that has been consumed would overstate the lag.
func (a *age) seconds(offset, nowMs int64) (float64, bool) {
	switch {
	case a.recordMs == 0:
		return 0, false
	case offset == a.at.offset:
		return float64(max(nowMs-a.recordMs, 0)) / 1000, true
	case offset > a.at.offset && nowMs-a.currentMs <= maxAgeStaleMs:
		return float64(max(a.currentMs-a.recordMs, 0)) / 1000, true
	default:
		return 0, false
	}
}

// recordTime returns the time from which the age of a record is measured. This is the record's timestamp, unless the
// timestamp is missing or later than the record can have arrived. Then it is the time of the upload, or the current
// time for a record that is not uploaded yet, so that the age of such a record grows too.
func recordTime(p *fsm.Partition, offset, timestampMs, nowMs int64) int64 {
	s, _ := p.FindSegment(offset)
	return recordTimeIn(s, offset, timestampMs, nowMs)
}

// recordTimeIn is recordTime for a record in a segment or a page reference. s is nil if the record is not uploaded.
func recordTimeIn(s *fsm.Segment, offset, timestampMs, nowMs int64) int64 {
	latestMs, arrivedMs := nowMs, nowMs
	if s != nil {
		if firstMs, lastMs := s.UploadTimes(); lastMs > 0 && lastMs < nowMs {
			latestMs, arrivedMs = lastMs, interpolate(point{s.BaseOffset, firstMs}, point{s.EndOffset - 1, lastMs}, offset)
		}
	}
	if timestampMs <= 0 || timestampMs > latestMs {
		return arrivedMs
	}
	return timestampMs
}

// estimateTime estimates the time of an uploaded record from the manifest, which has the highest timestamp of each
// segment. It interpolates from read, the last record that was read, if that record is in the same segment. Otherwise
// it assumes that the timestamps span as much time as the uploads of the segment. It does not use the previous
// segment, which may have been written long before. A page reference counts as one segment.
func estimateTime(p *fsm.Partition, offset int64, read point, nowMs int64) (int64, bool) {
	s, ok := p.FindSegment(offset)
	if !ok || s.SizeBytes == 0 || fsm.IsLost(s.Object) {
		return 0, false
	}
	firstMs, lastMs := s.UploadTimes()
	last := point{s.EndOffset - 1, recordTime(p, s.EndOffset-1, s.MaxTimestampMs, nowMs)}
	if read.y == 0 || read.x < s.BaseOffset || read.x > offset {
		read = point{s.BaseOffset, last.y - (lastMs - firstMs)}
	}
	return interpolate(read, last, offset), true
}

type point struct{ x, y int64 }

// interpolate returns the value at x on the line from a to b. Outside of that range it returns the nearer end.
func interpolate(a, b point, x int64) int64 {
	switch {
	case x <= a.x:
		return a.y
	case x >= b.x:
		return b.y
	default:
		return a.y + int64(float64(b.y-a.y)*float64(x-a.x)/float64(b.x-a.x))
	}
}
