package segment

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/lru"
	"github.com/streamhouse/streamhouse/storage/record"
)

// RangeReader reads parts of objects. Implementations must be safe for concurrent use. An implementation that caches
// data should also have a method Forget(object string), which evicts an object.
type RangeReader interface {
	// ReadRange returns length bytes of an object starting at offset, or fewer if the object ends first. The bytes may
	// be shared and must not be modified. It returns early if ctx is done.
	ReadRange(ctx context.Context, object string, offset, length int64) ([]byte, error)
}

// Reader reads segments. It is safe for concurrent use.
type Reader struct {
	ranges          RangeReader
	indexes         *lru.Cache[indexKey, *index]
	indexCacheBytes int
}

// NewReader returns a reader that caches up to indexCacheBytes of indexes.
func NewReader(rr RangeReader, indexCacheBytes int64) *Reader {
	return &Reader{ranges: rr, indexes: lru.New[indexKey, *index](), indexCacheBytes: int(indexCacheBytes)}
}

// Read returns complete batches of a segment, starting with the first batch that has a record at or after offset. It
// returns at most maxBytes, but at least one batch. If a sparse segment has no such record, it returns no bytes and no
// error. Checksums and offsets are verified. The bytes may be shared and must not be modified. If ctx has a
// [buffers.Lease], they are valid only until it is released.
//
// Read makes one ranged read, plus another if the segment's index is not cached. It returns a *CorruptError,
// ErrVersion, ErrOutOfSegment or an error from the RangeReader.
func (r *Reader) Read(ctx context.Context, ref *metav1.SegmentRef, offset int64, maxBytes int) ([]byte, error) {
	lease := buffers.LeaseOf(ctx)
	inUse := lease.Len()
	data, err := r.read(ctx, ref, offset, maxBytes)
	if r.evictIfCorrupt(ref, err) {
		lease.Truncate(inUse)
		return r.read(ctx, ref, offset, maxBytes)
	}
	return data, err
}

// evictIfCorrupt evicts an object from the RangeReader's cache if err reports corruption, because the data may have
// been corrupted in transit. It reports whether the caller should retry.
func (r *Reader) evictIfCorrupt(ref *metav1.SegmentRef, err error) bool {
	cache, ok := r.ranges.(interface{ Forget(object string) })
	if !ok || !errors.Is(err, ErrCorrupt) {
		return false
	}
	cache.Forget(ref.GetObject())
	return true
}

func (r *Reader) read(ctx context.Context, ref *metav1.SegmentRef, offset int64, maxBytes int) ([]byte, error) {
	e := ref.GetEntry()
	if offset < e.GetBaseOffset() || offset >= e.GetEndOffset() {
		return nil, fmt.Errorf("object %s: %w: requested offset %d, but the segment covers %d to %d",
			ref.GetObject(), ErrOutOfSegment, offset, e.GetBaseOffset(), e.GetEndOffset())
	}
	if e.GetSizeBytes() == 0 {
		return nil, checkEntry(ref.GetObject(), 0, e)
	}
	x, err := r.index(ctx, ref)
	if err != nil {
		return nil, err
	}
	first, last := x.spansOfRead(offset, maxBytes)
	data, err := readSpans(ctx, r.ranges, ref, x, first, last, record.ParseVerified)
	if err != nil {
		return nil, err
	}
	return trimBatches(data, offset, maxBytes), nil
}

// spansOfRead returns the spans that a read needs. The read stops at the end of a span, even if that leaves a part of
// maxBytes unused, so that the next read does not have to copy and verify the same span again.
func (x *index) spansOfRead(offset int64, maxBytes int) (first, last int) {
	first = x.find(offset)
	return first, x.lastSpanWithin(first, int64(maxBytes))
}

// Locate returns the range of the object from which Read would take its batches. It does not read anything. If the
// segment's index is not cached, exact is false, and the range is an estimate that assumes records of equal size.
func (r *Reader) Locate(ref *metav1.SegmentRef, offset int64, maxBytes int) (position, length int64, exact bool) {
	e := ref.GetEntry()
	start, size := int64(e.GetPosition()), int64(e.GetSizeBytes())
	if size == 0 || offset < e.GetBaseOffset() || offset >= e.GetEndOffset() || checkEntry(ref.GetObject(), 0, e) != nil {
		return start, 0, true
	}
	if x, ok := r.cachedIndex(ref); ok {
		first, last := x.spansOfRead(offset, maxBytes)
		return start + x.spans[first].position, x.endPosition(last) - x.spans[first].position, true
	}
	at := min(int64(float64(size)*float64(offset-e.GetBaseOffset())/float64(e.GetEndOffset()-e.GetBaseOffset())), size-1)
	from := max(at-spanBytes, 0)
	return start + from, at - from + min(max(int64(maxBytes), spanBytes), size-at), false
}

// LoadIndex reads a segment's index into the index cache, so that Locate is exact.
func (r *Reader) LoadIndex(ctx context.Context, ref *metav1.SegmentRef) error {
	_, err := r.index(ctx, ref)
	return err
}

// trimBatches trims verified batches to the part that Read returns.
func trimBatches(data []byte, offset int64, maxBytes int) []byte {
	start, end := -1, 0
	for at := 0; at < len(data); at = end {
		b := record.Batch(data[at:])
		end = at + b.SizeBytes()
		if b.NextOffset() <= offset {
			continue
		}
		if start < 0 {
			start = at
		} else if end-start > maxBytes {
			return data[start:at:at]
		}
	}
	if start < 0 {
		return nil
	}
	return data[start:end:end]
}

// ReadAll returns all batches of a segment, verified as by Reader.Read and also by their own checksums. It makes two
// ranged reads, one for the index and one for the batches, and none if the segment is empty. The bytes may be
// shared and must not be modified.
func ReadAll(ctx context.Context, rr RangeReader, ref *metav1.SegmentRef) ([]byte, error) {
	if ref.GetEntry().GetSizeBytes() == 0 {
		return nil, checkEntry(ref.GetObject(), 0, ref.GetEntry())
	}
	x, err := readIndex(ctx, rr, ref)
	if err != nil {
		return nil, err
	}
	return readSpans(ctx, rr, ref, x, 0, len(x.spans)-1, record.ParseStored)
}

// FindTime returns the first record of a segment whose timestamp is at least timestampMs. It returns the same errors as
// Read.
func (r *Reader) FindTime(ctx context.Context, ref *metav1.SegmentRef, timestampMs int64) (offset, ts int64, found bool, err error) {
	if offset, ts, found, err = r.findTime(ctx, ref, timestampMs); r.evictIfCorrupt(ref, err) {
		return r.findTime(ctx, ref, timestampMs)
	}
	return offset, ts, found, err
}

func (r *Reader) findTime(ctx context.Context, ref *metav1.SegmentRef, timestampMs int64) (offset, ts int64, found bool, err error) {
	if ref.GetEntry().GetMaxTimestampMs() < timestampMs {
		return 0, 0, false, nil
	}
	x, err := r.index(ctx, ref)
	if err != nil {
		return 0, 0, false, err
	}
	for i := range x.spans {
		if x.spans[i].maxTimestampMs < timestampMs {
			continue
		}
		data, err := readSpans(ctx, r.ranges, ref, x, i, i, record.ParseVerified)
		if err != nil {
			return 0, 0, false, err
		}
		position := int64(ref.GetEntry().GetPosition()) + x.spans[i].position
		if offset, ts, found, err = findTime(ref.GetObject(), position, data, timestampMs); found || err != nil {
			return offset, ts, found, err
		}
	}
	return 0, 0, false, nil
}

// SkipOlder returns the offset at which a scan from offset should continue to find a timestamp of at least timestampMs.
// It reads only the index. It skips either the rest of the segment, or at least minBytes, or nothing.
func (r *Reader) SkipOlder(ctx context.Context, ref *metav1.SegmentRef, offset, timestampMs, minBytes int64) (int64, error) {
	x, err := r.index(ctx, ref)
	if err != nil {
		return offset, err
	}
	first := max(x.find(offset), 0)
	for _, s := range x.spans[first:] {
		switch {
		case s.maxTimestampMs < timestampMs:
		case s.position-x.spans[first].position < minBytes:
			return offset, nil
		default:
			return max(offset, s.offset), nil
		}
	}
	return max(offset, x.end), nil
}

// findTime searches the verified batches in data, which start at the given position of the object.
func findTime(object string, position int64, data []byte, timestampMs int64) (offset, ts int64, found bool, err error) {
	for at := 0; at < len(data); {
		b := record.Batch(data[at:])
		b = b[:b.SizeBytes()]
		if b.MaxTimestamp() >= timestampMs {
			for rec, err := range b.All() {
				if err != nil {
					return 0, 0, false, wrapCorrupt(object, position+int64(at), err)
				}
				if rec.TimestampMs >= timestampMs {
					return rec.Offset, rec.TimestampMs, true, nil
				}
			}
		}
		at += len(b)
	}
	return 0, 0, false, nil
}

// index returns the index of a segment.
func (r *Reader) index(ctx context.Context, ref *metav1.SegmentRef) (*index, error) {
	if x, ok := r.cachedIndex(ref); ok {
		return x, nil
	}
	x, err := readIndex(buffers.WithLease(ctx, nil), r.ranges, ref) // the index is not a part of the response
	if err != nil {
		return nil, err
	}
	r.cacheIndex(ref, x)
	return x, nil
}

func readIndex(ctx context.Context, rr RangeReader, ref *metav1.SegmentRef) (*index, error) {
	e := ref.GetEntry()
	if err := checkEntry(ref.GetObject(), 0, e); err != nil {
		return nil, err
	}
	b, err := readRange(ctx, rr, ref.GetObject(), int64(e.GetIndexPosition()), int64(e.GetIndexBytes()))
	if err != nil {
		return nil, err
	}
	return parseIndex(ref.GetObject(), e, b)
}

// readRange reads a range that must exist in the object. A short read counts as corruption.
func readRange(ctx context.Context, rr RangeReader, object string, offset, length int64) ([]byte, error) {
	b, err := rr.ReadRange(ctx, object, offset, length)
	if err != nil {
		return nil, fmt.Errorf("read %d bytes of object %s at %d: %w", length, object, offset, err)
	}
	if int64(len(b)) != length {
		return nil, corrupt(object, offset, "short read: got %d bytes, expected %d", len(b), length)
	}
	return b, nil
}

// parseFunc parses the first of some batches. Reads for clients use record.ParseVerified: the writer has verified each
// batch, and the checksum of a span covers every byte that the checksums of its batches cover.
type parseFunc func([]byte) (first record.Batch, rest []byte, err error)

// readSpans reads and verifies the spans from first through last.
func readSpans(ctx context.Context, rr RangeReader, ref *metav1.SegmentRef, x *index, first, last int, parse parseFunc) ([]byte, error) {
	from := x.spans[first].position
	at := int64(ref.GetEntry().GetPosition()) + from
	data, err := readRange(ctx, rr, ref.GetObject(), at, x.endPosition(last)-from)
	if err != nil {
		return nil, err
	}
	for i := first; i <= last; i++ {
		start := x.spans[i].position - from
		if err := x.checkSpan(ref.GetObject(), at+start, i, data[start:x.endPosition(i)-from], parse); err != nil {
			return nil, err
		}
	}
	return data, nil
}

// checkSpan verifies data, the bytes of span i at the given position of the object. It checks the CRC32C of the span,
// and that the offsets are contiguous and end where the next span starts. A sparse segment may have gaps
// within and before each batch, and after its last batch.
func (x *index) checkSpan(object string, position int64, i int, data []byte, parse parseFunc) error {
	if want, got := x.spans[i].crc, crc32.Checksum(data, castagnoli); want != got {
		return corrupt(object, position, "CRC32C mismatch in a span of %d bytes: stored %08x, computed %08x", len(data), want, got)
	}
	next := x.spans[i].offset
	for rest := data; len(rest) > 0; {
		at := position + int64(len(data)-len(rest))
		b, after, err := parse(rest)
		if err != nil {
			return wrapCorrupt(object, at, err)
		}
		if b.Sparse() && !x.sparse {
			return corrupt(object, at, "batch has gaps, but its segment is dense")
		}
		if b.BaseOffset() < next || b.BaseOffset() > next && !x.sparse {
			return corrupt(object, at, "batch starts at offset %d, expected %d", b.BaseOffset(), next)
		}
		next, rest = b.NextOffset(), after
	}
	mayEndWithGap := x.sparse && i == len(x.spans)-1
	if next > x.endOffset(i) || next < x.endOffset(i) && !mayEndWithGap {
		return corrupt(object, position, "batches end at offset %d, expected %d", next, x.endOffset(i))
	}
	return nil
}
