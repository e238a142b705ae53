package fsm

import (
	"math"
	"path"
	"strings"

	"github.com/oklog/ulid/v2"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// Segment is a contiguous range of a partition's batches inside an object, or a page reference.
type Segment struct {
	Object         string
	BaseOffset     int64
	EndOffset      int64
	Position       uint64
	SizeBytes      uint64
	MaxTimestampMs int64
	IndexPosition  uint64
	IndexBytes     uint64
	// FirstUploadMs and LastUploadMs are set only in a segment that a merge wrote. Use UploadTimes to read them.
	FirstUploadMs, LastUploadMs int64
	// MarkerLeadMs is how much lower MaxTimestampMs would be without markers, or 0 if that is unknown.
	MarkerLeadMs int64
	// Level is how often the segment's records have been merged with other segments.
	Level uint32
	// Transactions summarizes the transactions that the index lists.
	Transactions SegmentTransactions
	// Page is set in a page reference. Callers must not modify it.
	Page *Page
}

// Merged reports whether a merge, a purge or a compaction wrote the segment.
func (s *Segment) Merged() bool { return s.LastUploadMs != 0 }

// MaxDataTimestampMs returns an upper limit for the timestamps of the records that are not markers.
func (s *Segment) MaxDataTimestampMs() int64 { return s.MaxTimestampMs - s.MarkerLeadMs }

// UploadTimes returns when the oldest and the newest record of the segment were uploaded, in Unix milliseconds. Retention
// and compaction use these times, because the timestamps of producers may be far in the past or future.
func (s *Segment) UploadTimes() (firstMs, lastMs int64) {
	if s.Merged() {
		return s.FirstUploadMs, s.LastUploadMs
	}
	ms := ObjectCreatedMs(s.Object)
	return ms, ms
}

// ObjectCreatedMs returns the creation time in an object's name, which ends in a ULID and an extension. For any other
// name it returns the highest possible time, so that the object's records never count as old.
func ObjectCreatedMs(name string) int64 {
	return ulidMs(strings.TrimSuffix(path.Base(name), path.Ext(name)))
}

// ulidMs returns the time in a ULID, or the highest possible time if text is not a ULID.
func ulidMs(text string) int64 {
	id, err := ulid.ParseStrict(text)
	if err != nil {
		return math.MaxInt64
	}
	return int64(id.Time()) //nolint:gosec // A ULID timestamp has 48 bits.
}

// Ref returns the segment as a protobuf message.
func (s *Segment) Ref(partitionID uint64) *metav1.SegmentRef {
	return &metav1.SegmentRef{Object: s.Object, Page: s.Page.proto(), Entry: &metav1.SegmentEntry{
		PartitionId:    partitionID,
		BaseOffset:     s.BaseOffset,
		EndOffset:      s.EndOffset,
		Position:       s.Position,
		SizeBytes:      s.SizeBytes,
		MaxTimestampMs: s.MaxTimestampMs,
		MarkerLeadMs:   s.MarkerLeadMs,
		IndexPosition:  s.IndexPosition,
		IndexBytes:     s.IndexBytes,
		FirstUploadMs:  s.FirstUploadMs,
		LastUploadMs:   s.LastUploadMs,
		Level:          s.Level,
		Transactions:   s.Transactions.proto(),
	}}
}

func newSegment(object string, e *metav1.SegmentEntry) Segment {
	return Segment{
		Object:         object,
		BaseOffset:     e.GetBaseOffset(),
		EndOffset:      e.GetEndOffset(),
		Position:       e.GetPosition(),
		SizeBytes:      e.GetSizeBytes(),
		MaxTimestampMs: e.GetMaxTimestampMs(),
		MarkerLeadMs:   e.GetMarkerLeadMs(),
		IndexPosition:  e.GetIndexPosition(),
		IndexBytes:     e.GetIndexBytes(),
		FirstUploadMs:  e.GetFirstUploadMs(),
		LastUploadMs:   e.GetLastUploadMs(),
		Level:          e.GetLevel(),
		Transactions:   newSegmentTransactions(e.GetTransactions()),
	}
}
