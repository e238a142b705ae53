package segment

import (
	"encoding/binary"
	"hash/crc32"
	"sort"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// An index divides its segment into spans of complete batches. Its layout, with all numbers big endian:
//
//	 0         4       8              16             24           32
//	+---------+-------+--------------+--------------+------------+-------------------+------------+
//	| version | count | partition id | base offset  | end offset | count × entry 28  | CRC32C u32 |
//	+---------+-------+--------------+--------------+------------+-------------------+------------+
//
// An entry:
//
//	 0                     8                               16                      24
//	+---------------------+-------------------------------+-----------------------+------------+
//	| first offset of the | position relative to the      | max timestamp of the  | CRC32C of  |
//	| span                | start of the segment          | span, in ms           | the span   |
//	+---------------------+-------------------------------+-----------------------+------------+
const (
	indexHeaderBytes = 32
	indexEntryBytes  = 28
	crcBytes         = 4
	minIndexBytes    = indexHeaderBytes + crcBytes
	// maxIndexBytes limits the size of an index. It allows millions of spans.
	maxIndexBytes = 64 << 20

	// spanBytes limits the size of a span, unless the span consists of a single batch.
	spanBytes = 64 << 10
)

// span is a run of complete batches in a segment. It is the unit of reading and verification.
//
// In a sparse segment, a span begins with the gap before its first batch. Every span but the last therefore ends with a
// record, and the span that contains an offset also contains the next record of the segment, if there is one.
type span struct {
	offset         int64 // the end of the previous span, or the base offset of the segment
	position       int64 // relative to the start of the segment
	maxTimestampMs int64
	crc            uint32
}

// index is the decoded index of one segment.
type index struct {
	version     uint32
	partitionID uint64
	base, end   int64
	sizeBytes   int64 // size of the segment
	spans       []span
	sparse      bool // the segment has fewer records than offsets
	lists       Lists
}

// indexCount returns how many entries an index of n bytes has if it has no lists.
func indexCount(n uint64) uint64 { return (n - indexHeaderBytes - crcBytes) / indexEntryBytes }

func appendIndex(dst []byte, x *index) []byte {
	at := len(dst)
	be := binary.BigEndian
	dst = be.AppendUint32(dst, x.version)
	dst = be.AppendUint32(dst, uint32(len(x.spans)))
	dst = be.AppendUint64(dst, x.partitionID)
	dst = be.AppendUint64(dst, uint64(x.base))
	dst = be.AppendUint64(dst, uint64(x.end))
	for i := range x.spans {
		s := &x.spans[i]
		dst = be.AppendUint64(dst, uint64(s.offset))
		dst = be.AppendUint64(dst, uint64(s.position))
		dst = be.AppendUint64(dst, uint64(s.maxTimestampMs))
		dst = be.AppendUint32(dst, s.crc)
	}
	if x.version == versionTransactions {
		dst = appendLists(dst, x)
	}
	return be.AppendUint32(dst, crc32.Checksum(dst[at:], castagnoli))
}

// parseIndex decodes b, the index of the segment that e describes. The caller must have validated e with checkEntry.
func parseIndex(object string, e *metav1.SegmentEntry, b []byte) (*index, error) {
	be := binary.BigEndian
	at := int64(e.GetIndexPosition())
	body := b[:len(b)-crcBytes]
	if want, got := be.Uint32(b[len(body):]), crc32.Checksum(body, castagnoli); want != got {
		return nil, corrupt(object, at, "index CRC32C mismatch: stored %08x, computed %08x", want, got)
	}
	version := be.Uint32(b)
	if !knownVersion(version) {
		return nil, unknownVersion(object, version)
	}
	x := &index{
		partitionID: be.Uint64(b[8:]), base: int64(be.Uint64(b[16:])), end: int64(be.Uint64(b[24:])),
		version: version, sizeBytes: int64(e.GetSizeBytes()), sparse: version == versionSparse,
	}
	hasLists := version == versionTransactions
	if hasLists != HasLists(e) {
		return nil, corrupt(object, at, "index has version %d, but its entry describes transactions {%v}", version, e.GetTransactions())
	}
	n, room := uint64(be.Uint32(b[4:])), indexCount(uint64(len(b)))
	if n > room || n < room && !hasLists || !validSpanCount(n, e.GetSizeBytes()) {
		return nil, corrupt(object, at, "index entry count %d does not match its size of %d bytes", n, len(b))
	}
	if !x.matches(e) {
		return nil, corrupt(object, at, "index covers partition id %d, offsets %d to %d; expected partition id %d, offsets %d to %d",
			x.partitionID, x.base, x.end, e.GetPartitionId(), e.GetBaseOffset(), e.GetEndOffset())
	}
	if hasLists {
		listsAt := indexHeaderBytes + int64(n)*indexEntryBytes
		if err := x.parseLists(e, body[listsAt:]); err != nil {
			return nil, wrapCorrupt(object, at+listsAt, err)
		}
	}
	if x.sizeBytes == 0 && !x.sparse {
		return nil, corrupt(object, at, "index of version %d has no entries", version)
	}
	x.spans = make([]span, n)
	for i := range x.spans {
		entry := body[indexHeaderBytes+i*indexEntryBytes:]
		x.spans[i] = span{
			offset: int64(be.Uint64(entry)), position: int64(be.Uint64(entry[8:])),
			maxTimestampMs: int64(be.Uint64(entry[16:])), crc: be.Uint32(entry[24:]),
		}
	}
	if i, ok := x.ordered(); !ok {
		return nil, corrupt(object, at+indexHeaderBytes+int64(i)*indexEntryBytes, "index entry %d is out of order", i)
	}
	return x, nil
}

// matches reports whether the index belongs to the segment that e describes.
func (x *index) matches(e *metav1.SegmentEntry) bool {
	return x.partitionID == e.GetPartitionId() && x.base == e.GetBaseOffset() && x.end == e.GetEndOffset() &&
		x.sizeBytes == int64(e.GetSizeBytes())
}

// ordered reports whether the first span begins at the start of the segment and all offsets and positions increase. If
// not, bad is the first invalid span.
func (x *index) ordered() (bad int, ok bool) {
	if len(x.spans) > 0 && (x.spans[0].offset != x.base || x.spans[0].position != 0) {
		return 0, false
	}
	for i := range x.spans {
		if x.endOffset(i) <= x.spans[i].offset || x.endPosition(i) <= x.spans[i].position {
			return i, false
		}
	}
	return 0, true
}

// endOffset returns the offset after span i.
func (x *index) endOffset(i int) int64 {
	if i+1 < len(x.spans) {
		return x.spans[i+1].offset
	}
	return x.end
}

// endPosition returns the position after span i.
func (x *index) endPosition(i int) int64 {
	if i+1 < len(x.spans) {
		return x.spans[i+1].position
	}
	return x.sizeBytes
}

// find returns the number of the span that contains offset. The offset must be in the segment, and the segment
// must not be empty.
func (x *index) find(offset int64) int {
	return sort.Search(len(x.spans), func(i int) bool { return x.spans[i].offset > offset }) - 1
}

// lastSpanWithin returns the number of the last span that ends within n bytes of the start of span first. The result is
// never less than first.
func (x *index) lastSpanWithin(first int, n int64) int {
	limit := x.sizeBytes
	if from := x.spans[first].position; n < limit-from {
		limit = from + n
	}
	last := first
	for last+1 < len(x.spans) && x.endPosition(last+1) <= limit {
		last++
	}
	return last
}
