package segment

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

// The layout of an object, with all numbers big endian:
//
//	magic 8 | segments' batches | segments' indexes | footer | trailer 32
//
// Its trailer:
//
//	 0               8            12            16        20            24         32
//	+---------------+------------+-------------+---------+-------------+----------+
//	| footer at u64 | bytes u32  | CRC32C u32  | version | CRC32C u32  | magic    |
//	+---------------+------------+-------------+---------+-------------+----------+
const (
	headMagic    = "SHOBJCT\x01"
	trailerMagic = "SHOBJEND"

	// versionDense is the version of an index whose segment has a record at every offset, and of an object that has
	// only such segments. An index with gaps has versionSparse. An index that lists transactions, and an object with a
	// segment of a partition that has had any, have versionTransactions. Binaries reject versions that they do not know.
	versionDense        = 1
	versionSparse       = 2
	versionTransactions = 3

	headBytes               = int64(len(headMagic))
	trailerBytes            = 32
	trailerChecksummedBytes = 20 // bytes of the trailer that its CRC32C covers

	// maxFooterBytes limits the size of a footer. It allows hundreds of thousands of segments.
	maxFooterBytes = 64 << 20
	// minObjectBytes is a lower bound for the size of an object.
	minObjectBytes = headBytes + minIndexBytes + trailerBytes
)

// DataPosition is the position of the first segment in an object. The segments and then their indexes follow without
// padding.
const DataPosition = headBytes

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func knownVersion(v uint32) bool { return v >= versionDense && v <= versionTransactions }

// trailer holds the version of the object, and the position, size and checksum of the footer.
type trailer struct {
	version     uint32
	footerAt    int64
	footerBytes int64
	footerCRC   uint32
}

func appendTrailer(dst []byte, t trailer) []byte {
	at := len(dst)
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.footerAt))
	dst = binary.BigEndian.AppendUint32(dst, uint32(t.footerBytes))
	dst = binary.BigEndian.AppendUint32(dst, t.footerCRC)
	dst = binary.BigEndian.AppendUint32(dst, t.version)
	dst = binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[at:], castagnoli))
	return append(dst, trailerMagic...)
}

// parseTrailer decodes b, the last trailerBytes of an object of the given size.
func parseTrailer(object string, b []byte, sizeBytes int64) (trailer, error) {
	at := sizeBytes - trailerBytes
	if string(b[trailerBytes-len(trailerMagic):]) != trailerMagic {
		return trailer{}, corrupt(object, sizeBytes-int64(len(trailerMagic)), "object does not end with the expected magic number")
	}
	be := binary.BigEndian
	if want, got := be.Uint32(b[trailerChecksummedBytes:]), crc32.Checksum(b[:trailerChecksummedBytes], castagnoli); want != got {
		return trailer{}, corrupt(object, at, "trailer CRC32C mismatch: stored %08x, computed %08x", want, got)
	}
	version := be.Uint32(b[16:])
	if !knownVersion(version) {
		return trailer{}, unknownVersion(object, version)
	}
	footerAt, n := be.Uint64(b), be.Uint32(b[8:])
	if n > maxFooterBytes || footerAt < uint64(headBytes) || footerAt > uint64(at) || footerAt+uint64(n) != uint64(at) {
		return trailer{}, corrupt(object, at, "invalid footer size %d or position %d", n, footerAt)
	}
	return trailer{version: version, footerAt: int64(footerAt), footerBytes: int64(n), footerCRC: be.Uint32(b[12:])}, nil
}

// checkEntry validates a segment's entry before it is used for a read. position is the position of the entry for error
// messages, or 0 if the entry comes from the manifest.
func checkEntry(object string, position int64, e *metav1.SegmentEntry) error {
	base, end := e.GetBaseOffset(), e.GetEndOffset()
	if base < 0 || end <= base {
		return corrupt(object, position, "invalid segment offsets %d to %d", base, end)
	}
	at, size := e.GetPosition(), e.GetSizeBytes()
	if at < uint64(headBytes) || size > 0 && size < record.HeaderBytes || size > math.MaxInt64 || at > math.MaxInt64-size {
		return corrupt(object, position, "invalid segment size %d or position %d", size, at)
	}
	indexAt, n := e.GetIndexPosition(), e.GetIndexBytes()
	if indexAt < at+size || n > maxIndexBytes || indexAt > math.MaxInt64-n {
		return corrupt(object, position, "invalid index size %d or position %d for a segment of %d bytes at position %d", n, indexAt, size, at)
	}
	if !checkTransactions(e) {
		return corrupt(object, position, "transactions {%v} are outside the segment offsets %d to %d", e.GetTransactions(), base, end)
	}
	// If the index has lists, only its header says how many entries it has.
	if n < minIndexBytes || !HasLists(e) && ((n-minIndexBytes)%indexEntryBytes != 0 || !validSpanCount(indexCount(n), size)) {
		return corrupt(object, position, "invalid index size %d for a segment of %d bytes", n, size)
	}
	return nil
}

// validSpanCount reports whether a segment of the given size can have n spans.
func validSpanCount(n, sizeBytes uint64) bool {
	return n <= sizeBytes/record.HeaderBytes && (n > 0 || sizeBytes == 0)
}
