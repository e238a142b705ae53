package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/crc32c"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Source identifies the writer of an object.
type Source struct {
	ClusterID, NodeID string
	Shard             uint32
	CreatedMs         int64
	// RecoveryID is the ULID of the cluster's latest recovery, or empty if there was none.
	RecoveryID string
	// MarkerLeads adds the lead of its markers to each entry. Every node must be able to keep that field in the manifest.
	MarkerLeads bool
}

// Partition describes a partition in an object's footer.
type Partition struct {
	// ID is the partition's id, unique in the cluster.
	ID uint64
	// Topic and TopicUUID identify the partition's topic.
	Topic     string
	TopicUUID [16]byte
	// Number is the partition's number in its topic.
	Number int32
	// Merge must be set for a segment that is written from other segments. An upload leaves all fields but LogStart zero.
	Merge Merge
	// Transactions is nil if the partition has never had a transactional record.
	Transactions *Transactions
	// Mirrored is set if a mirror has copied the records from another cluster.
	Mirrored bool
	// OffsetGaps holds the offset gaps of that cluster within the segment, as an encoded offsetset.Set.
	OffsetGaps []byte
	// UncommittedOffsets is the number of offsets directly before the segment whose uploads are still in flight.
	UncommittedOffsets int64
}

// Merge describes the origin of a segment that is written from other segments. A recovery relies on all of its fields.
type Merge struct {
	// FirstUploadMs, LastUploadMs and Level become part of the segment's entry.
	FirstUploadMs, LastUploadMs int64
	Level                       uint32
	// LogStart and CompactedMs must come from the same version of the partition's metadata as the source segments.
	// LogStart proves that the records below it were deleted and not lost. CompactedMs tells a recovery which segments
	// may still have the old values of keys whose tombstones are gone.
	LogStart, CompactedMs int64
}

// Writer collects the batches of an object. Errors are deferred and returned by Finish. A Writer is not safe for
// concurrent use.
type Writer struct {
	source   Source
	pieces   []piece
	segments []*openSegment // excludes current
	current  *openSegment
	seen     map[uint64]struct{}
	size     int64
	err      error
}

// openSegment is a segment that is being collected.
type openSegment struct {
	partition      Partition
	index          index
	ranged         bool  // BeginRange has set the offsets in index, and gaps are allowed
	next           int64 // offset after the last batch
	records        int64
	position       int64
	crc            uint32
	maxTimestampMs int64
	maxDataMs      int64              // like maxTimestampMs, but without markers, and at least 0
	head           [patchedBytes]byte // scratch buffer for add
}

// noTimestamp is the max timestamp of a segment without records.
const noTimestamp = -1

var errFinished = errors.New("object is already finished")

// NewWriter returns a writer for one object.
func NewWriter(s Source) *Writer {
	return &Writer{
		source: s, pieces: []piece{{data: []byte(headMagic), base: unpatched}}, size: headBytes,
		seen: make(map[uint64]struct{}),
	}
}

// SizeBytes returns the size of the object so far, without indexes and footer.
func (w *Writer) SizeBytes() int64 { return w.size }

// Begin starts the segment of a partition. Each partition may have only one segment in an object. A segment without
// batches is omitted.
func (w *Writer) Begin(p Partition) {
	if w.err != nil {
		return
	}
	w.endSegment()
	if _, ok := w.seen[p.ID]; ok {
		w.err = fmt.Errorf("partition id %d has more than one segment in the object", p.ID)
		return
	}
	if p.Number < 0 {
		w.err = fmt.Errorf("partition id %d has negative partition number %d", p.ID, p.Number)
		return
	}
	w.seen[p.ID] = struct{}{}
	w.current = &openSegment{partition: p, position: w.size, index: index{partitionID: p.ID}}
}

// BeginRange starts a segment that covers the offsets from base up to but not including end, regardless of the batches
// that follow. The batches may be sparse and may have gaps between them. A segment without batches is not omitted: its
// size is 0, and its max timestamp is -1.
func (w *Writer) BeginRange(p Partition, base, end int64) {
	if w.Begin(p); w.err != nil {
		return
	}
	if base < 0 || end <= base {
		w.err = fmt.Errorf("partition id %d has invalid segment offsets %d to %d", p.ID, base, end)
		return
	}
	s := w.current
	s.ranged, s.index.base, s.index.end, s.next, s.maxTimestampMs = true, base, end, base, noTimestamp
}

// endSegment ends the current segment.
func (w *Writer) endSegment() {
	if s := w.current; s != nil && (s.ranged || s.records > 0) {
		s.index.sizeBytes = w.size - s.position
		s.index.sparse = s.records < s.index.end-s.index.base
		switch t := s.partition.Transactions; {
		case t != nil && !t.empty():
			s.index.version, s.index.lists = versionTransactions, t.Lists
		case s.index.sparse:
			s.index.version = versionSparse
		default:
			s.index.version = versionDense
		}
		w.segments = append(w.segments, s)
	}
	w.current = nil
}

// Append verifies a batch and adds it to the current segment with the given base offset. After Begin, offsets must be
// contiguous. After BeginRange, they must increase and stay within the range. The batch is not copied, so it must not
// be modified while the object is in use.
func (w *Writer) Append(b record.Batch, baseOffset int64) {
	if w.err == nil {
		w.err = w.append(b, baseOffset)
	}
}

func (w *Writer) append(b record.Batch, baseOffset int64) error {
	s := w.current
	if s == nil {
		return fmt.Errorf("batch at offset %d was appended before Begin", baseOffset)
	}
	// Verify the batch one last time, because the local log may be truncated after the upload.
	parse := record.Parse
	if s.ranged {
		parse = record.ParseStored
	}
	_, rest, err := parse(b)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("%w: %d unexpected bytes after the batch", record.ErrCorrupt, len(rest))
	}
	if err != nil {
		return fmt.Errorf("partition id %d, offset %d: %w", s.partition.ID, baseOffset, err)
	}
	next := baseOffset + (b.NextOffset() - b.BaseOffset())
	if s.records == 0 {
		s.maxTimestampMs = b.MaxTimestamp()
		if !s.ranged {
			s.index.base, s.next = baseOffset, baseOffset
		}
	}
	switch {
	case baseOffset < 0 || next < baseOffset || !s.ranged && baseOffset != s.next:
		return fmt.Errorf("partition id %d: batch starts at offset %d, expected %d", s.partition.ID, baseOffset, s.next)
	case s.ranged && (baseOffset < s.next || next > s.index.end):
		return fmt.Errorf("partition id %d: batch covers offsets %d to %d; expected offsets within %d to %d",
			s.partition.ID, baseOffset, next, s.next, s.index.end)
	}
	s.add(b, baseOffset, w.size)
	s.next, s.index.end = next, max(s.index.end, next)
	s.records += int64(b.NumRecords())
	w.pieces = append(w.pieces, piece{at: w.size, base: baseOffset, data: b})
	w.size += int64(len(b))
	return nil
}

// add updates the index and the checksums for a batch at position at in the object.
func (s *openSegment) add(b record.Batch, baseOffset, at int64) {
	spans := s.index.spans
	position := at - s.position
	if n := len(spans); n == 0 || position+int64(len(b))-spans[n-1].position > spanBytes {
		spans = append(spans, span{offset: s.next, position: position, maxTimestampMs: math.MinInt64})
		s.index.spans = spans
	}
	last := &spans[len(spans)-1]
	last.maxTimestampMs = max(last.maxTimestampMs, b.MaxTimestamp())
	s.maxTimestampMs = max(s.maxTimestampMs, b.MaxTimestamp())
	if !b.Control() {
		s.maxDataMs = max(s.maxDataMs, b.MaxTimestamp())
	}
	binary.BigEndian.PutUint64(s.head[:], uint64(baseOffset))
	for _, crc := range []*uint32{&last.crc, &s.crc} {
		*crc = extendCRC(crc32.Update(*crc, castagnoli, s.head[:]), b)
	}
}

// minJoinedBytes is the batch size from which joining two CRCs is faster than reading the batch again.
const minJoinedBytes = 8 << 10

// extendCRC extends crc with the bytes of a verified batch that follow its base offset.
func extendCRC(crc uint32, b record.Batch) uint32 {
	if len(b) < minJoinedBytes {
		return crc32.Update(crc, castagnoli, b[patchedBytes:])
	}
	batchCRC, from := b.CRC()
	return crc32c.Join(crc32.Update(crc, castagnoli, b[patchedBytes:from]), batchCRC, len(b)-from)
}

// Finish completes the object. The writer cannot be used afterwards.
func (w *Writer) Finish() (*Object, error) {
	if w.err != nil {
		return nil, w.err
	}
	w.endSegment()
	w.err = errFinished
	if len(w.segments) == 0 {
		return nil, ErrEmpty
	}
	footer := &metav1.ObjectFooter{
		Version: versionDense, ClusterId: w.source.ClusterID, Shard: w.source.Shard,
		CreatedMs: w.source.CreatedMs, NodeId: w.source.NodeID,
		RecoveryId: &w.source.RecoveryID,
	}
	o := &Object{}
	var tail []byte
	for _, s := range w.segments {
		at := w.size + int64(len(tail))
		tail = appendIndex(tail, &s.index)
		entry := s.entry(at, w.size+int64(len(tail))-at)
		if entry.GetIndexBytes() > maxIndexBytes {
			return nil, fmt.Errorf("index of partition id %d has %d bytes, which exceeds the limit of %d", s.partition.ID, entry.GetIndexBytes(), maxIndexBytes)
		}
		if w.source.MarkerLeads && s.maxTimestampMs > s.maxDataMs {
			entry.MarkerLeadMs = s.maxTimestampMs - s.maxDataMs
		}
		footer.Version = max(footer.Version, s.index.version)
		if t := s.partition.Transactions; t != nil {
			if err := t.check(s.index.base, s.index.end); err != nil {
				return nil, fmt.Errorf("partition id %d: %w", s.partition.ID, err)
			}
			if t.DataEnd < 0 || t.DataEnd > s.index.end {
				return nil, fmt.Errorf("partition id %d: data end %d is not between 0 and the end offset %d", s.partition.ID, t.DataEnd, s.index.end)
			}
			footer.Version, entry.Transactions = versionTransactions, t.summary(t.DataEnd)
		}
		o.Segments = append(o.Segments, entry)
		footer.Segments = append(footer.Segments, s.footer(entry))
	}
	t := trailer{version: footer.Version, footerAt: w.size + int64(len(tail))}
	n := len(tail)
	tail, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(tail, footer)
	if err != nil {
		return nil, fmt.Errorf("encode footer: %w", err)
	}
	t.footerBytes, t.footerCRC = int64(len(tail)-n), crc32.Checksum(tail[n:], castagnoli)
	if t.footerBytes > maxFooterBytes {
		return nil, fmt.Errorf("footer has %d bytes, which exceeds the limit of %d", t.footerBytes, maxFooterBytes)
	}
	tail = appendTrailer(tail, t)
	w.pieces = append(w.pieces, piece{at: w.size, base: unpatched, data: tail})
	o.pieces = w.pieces
	o.SizeBytes = w.size + int64(len(tail))
	return o, nil
}

func (s *openSegment) entry(indexAt, indexBytes int64) *metav1.SegmentEntry {
	return &metav1.SegmentEntry{
		PartitionId: s.partition.ID, BaseOffset: s.index.base, EndOffset: s.index.end,
		Position: uint64(s.position), SizeBytes: uint64(s.index.sizeBytes), MaxTimestampMs: s.maxTimestampMs,
		IndexPosition: uint64(indexAt), IndexBytes: uint64(indexBytes), Mirrored: s.partition.Mirrored, OffsetGaps: s.partition.OffsetGaps,
		FirstUploadMs: s.partition.Merge.FirstUploadMs, LastUploadMs: s.partition.Merge.LastUploadMs, Level: s.partition.Merge.Level,
	}
}

func (s *openSegment) footer(entry *metav1.SegmentEntry) *metav1.FooterSegment {
	return &metav1.FooterSegment{
		Entry: entry, Topic: s.partition.Topic, TopicUuid: s.partition.TopicUUID[:],
		Partition: uint32(s.partition.Number), Records: s.records, Crc32C: s.crc,
		LogStartOffset: s.partition.Merge.LogStart, CompactedMs: s.partition.Merge.CompactedMs,
		UncommittedOffsets: s.partition.UncommittedOffsets,
	}
}
