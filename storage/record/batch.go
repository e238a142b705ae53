package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// Byte positions of the header fields of a batch. All fields are big endian.
const (
	atBaseOffset      = 0  // int64, not covered by the CRC
	atLength          = 8  // int32, number of bytes after this field
	atLeaderEpoch     = 12 // int32, not covered by the CRC
	atMagic           = 16 // int8
	atCRC             = 17 // uint32, CRC32C of the bytes after this field
	atAttributes      = 21 // int16
	atLastOffsetDelta = 23 // int32
	atBaseTimestamp   = 27 // int64
	atMaxTimestamp    = 35 // int64
	atProducerID      = 43 // int64
	atProducerEpoch   = 51 // int16
	atBaseSequence    = 53 // int32
	atNumRecords      = 57 // int32
)

const (
	// HeaderBytes is the size of a batch without its records.
	HeaderBytes = 61

	magic = 2
	// lengthOverhead is the number of leading bytes that the length field does not count.
	lengthOverhead = atLeaderEpoch
	// minRecordBytes is the size of the smallest record. It has one byte each for the length, the attributes, the
	// timestamp and offset deltas, the key and value lengths, and the header count.
	minRecordBytes = 7
	// maxBatchBytes is the size of the largest possible batch, because the length field is an int32.
	maxBatchBytes = math.MaxInt32
)

// Bits of the attributes field of a batch.
const (
	attrCompression   = 0x07
	attrLogAppendTime = 0x08
	attrTransactional = 0x10
	attrControl       = 0x20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch is a view of one complete record batch. Its methods read the bytes in place and assume that Parse has validated
// them. They may panic if the batch is shorter than HeaderBytes.
type Batch []byte

// Parse returns the first batch in b and the remaining bytes. Both alias b. It verifies the lengths, the magic byte and
// the CRC32C, and that offsets are dense and do not overflow. It does not decode the records. The errors are
// ErrTruncated and *CorruptError.
func Parse(b []byte) (first Batch, rest []byte, err error) { return parse(b, false) }

// ParseStored is like Parse, but also accepts a sparse batch. Use it for batches that compaction may have filtered.
func ParseStored(b []byte) (first Batch, rest []byte, err error) { return parse(b, true) }

// ParseVerified is like ParseStored, but skips the CRC32C. Use it only for bytes that another checksum has just
// covered, or that the receiver verifies.
func ParseVerified(b []byte) (first Batch, rest []byte, err error) {
	if first, rest, err = cut(b); err == nil {
		err = first.checkCounts(true)
	}
	if err != nil {
		return nil, nil, err
	}
	return first, rest, nil
}

func parse(b []byte, allowGaps bool) (first Batch, rest []byte, err error) {
	if first, rest, err = cut(b); err != nil {
		return nil, nil, err
	}
	if err := first.checkCRC(); err != nil {
		return nil, nil, err
	}
	if err := first.checkCounts(allowGaps); err != nil {
		return nil, nil, err
	}
	return first, rest, nil
}

func (b Batch) checkCRC() error {
	if want, got := binary.BigEndian.Uint32(b[atCRC:]), crc32.Checksum(b[atAttributes:], castagnoli); want != got {
		return corrupt(atCRC, "CRC32C mismatch: stored %08x, computed %08x", want, got)
	}
	return nil
}

// cut splits b after its first batch. It verifies the magic byte and the length.
func cut(b []byte) (first Batch, rest []byte, err error) {
	if len(b) < HeaderBytes {
		return nil, nil, fmt.Errorf("%w: got %d bytes, but the header needs %d", ErrTruncated, len(b), HeaderBytes)
	}
	length := int32(binary.BigEndian.Uint32(b[atLength:]))
	if b[atMagic] != magic {
		return nil, nil, corrupt(atMagic, "unsupported magic byte %d, expected %d", int8(b[atMagic]), magic)
	}
	if length < HeaderBytes-lengthOverhead || length > maxBatchBytes-lengthOverhead {
		return nil, nil, corrupt(atLength, "invalid batch length %d", length)
	}
	size := int(length) + lengthOverhead
	if size > len(b) {
		return nil, nil, fmt.Errorf("%w: got %d of %d bytes", ErrTruncated, len(b), size)
	}
	return Batch(b[:size:size]), b[size:], nil
}

// checkCounts checks the fields that offsets are computed from.
func (b Batch) checkCounts(allowGaps bool) error {
	n, delta := b.NumRecords(), b.lastOffsetDelta()
	if n < 1 {
		return corrupt(atNumRecords, "invalid record count %d", n)
	}
	if allowGaps && delta < n-1 {
		return corrupt(atLastOffsetDelta, "last offset delta is %d with %d records; expected at least %d", delta, n, n-1)
	}
	if !allowGaps && delta != n-1 {
		return corrupt(atLastOffsetDelta, "last offset delta is %d with %d records: offsets must be consecutive", delta, n)
	}
	if base := b.BaseOffset(); base < 0 || base >= math.MaxInt64-int64(delta) {
		return corrupt(atBaseOffset, "invalid base offset %d", base)
	}
	return nil
}

// Split parses b as a sequence of batches, using Parse. The batches alias b. Positions in errors are relative to the
// start of b.
func Split(b []byte) ([]Batch, error) { return split(b, Parse) }

// SplitStored is like Split, but uses ParseStored.
func SplitStored(b []byte) ([]Batch, error) { return split(b, ParseStored) }

// SplitVerified is like Split, but uses ParseVerified.
func SplitVerified(b []byte) ([]Batch, error) { return split(b, ParseVerified) }

func split(b []byte, parse func([]byte) (Batch, []byte, error)) ([]Batch, error) {
	if len(b) == 0 {
		return nil, nil
	}
	batches := make([]Batch, 0, countBatches(b))
	for rest := b; len(rest) > 0; {
		var first Batch
		var err error
		at := len(b) - len(rest)
		first, rest, err = parse(rest)
		if err != nil {
			return nil, shiftError(err, at)
		}
		batches = append(batches, first)
	}
	return batches, nil
}

// CountRecords returns the number of records in a sequence of complete batches, according to their headers.
func CountRecords(b []byte) int {
	n := 0
	for len(b) >= HeaderBytes {
		n += int(Batch(b).NumRecords())
		b = b[min(len(b), max(Batch(b).SizeBytes(), HeaderBytes)):]
	}
	return n
}

// SharedBatches is a sequence of complete batches in memory that other readers also use. It must not be modified.
type SharedBatches struct {
	// Parts are the bytes of the batches, in order.
	Parts [][]byte
	// Bytes is the total size of the batches, and Records is their number of records, excluding markers.
	Bytes, Records int
	// End is the offset after the last batch.
	End int64
}

// Share returns a sequence of complete batches as SharedBatches, according to their headers.
func Share(b []byte) SharedBatches {
	if len(b) == 0 {
		return SharedBatches{}
	}
	s := SharedBatches{Parts: [][]byte{b}, Bytes: len(b)}
	for len(b) >= HeaderBytes {
		s.Records += Batch(b).DataRecords()
		s.End = Batch(b).NextOffset()
		b = b[min(len(b), max(Batch(b).SizeBytes(), HeaderBytes)):]
	}
	return s
}

// countBatches estimates the number of batches in b from their unverified length fields. Corrupt lengths cannot cause a
// huge result, because each batch takes at least HeaderBytes.
func countBatches(b []byte) int {
	n := 1
	for len(b) >= HeaderBytes {
		size := int64(int32(binary.BigEndian.Uint32(b[atLength:]))) + lengthOverhead
		if size < HeaderBytes || size >= int64(len(b)) {
			break
		}
		b = b[size:]
		n++
	}
	return n
}

// shiftError adds at, the position of the enclosing batch or section, to the position in err.
func shiftError(err error, at int) error {
	if at == 0 {
		return err
	}
	if c, ok := errors.AsType[*CorruptError](err); ok {
		return &CorruptError{Position: c.Position + int64(at), Reason: c.Reason}
	}
	return fmt.Errorf("batch at byte %d: %w", at, err)
}

// SizeBytes returns the size of the batch according to its length field. For a batch from Parse, this is len(b).
func (b Batch) SizeBytes() int {
	return int(int32(binary.BigEndian.Uint32(b[atLength:]))) + lengthOverhead
}

// CRC returns the CRC32C in the batch's header, which covers the bytes from the position from to the end of the batch.
func (b Batch) CRC() (crc uint32, from int) { return binary.BigEndian.Uint32(b[atCRC:]), atAttributes }

// BaseOffset returns the offset to which the records' deltas are added. It is the offset of the first record, unless
// the batch is sparse and has lost that record.
func (b Batch) BaseOffset() int64 { return int64(binary.BigEndian.Uint64(b[atBaseOffset:])) }

// SetBaseOffset sets the offset of the first record in place. The CRC32C does not cover this field.
func (b Batch) SetBaseOffset(offset int64) {
	binary.BigEndian.PutUint64(b[atBaseOffset:], uint64(offset))
}

// SetAppendTime switches the batch to LogAppendTime, which gives all records the timestamp ms instead of the producer's
// timestamps. ms is in milliseconds since the Unix epoch.
func (b Batch) SetAppendTime(ms int64) {
	binary.BigEndian.PutUint16(b[atAttributes:], b.attributes()|attrLogAppendTime)
	b.setMaxTimestamp(ms)
}

// setMaxTimestamp writes the max timestamp and recomputes the CRC32C.
func (b Batch) setMaxTimestamp(ms int64) {
	binary.BigEndian.PutUint64(b[atMaxTimestamp:], uint64(ms))
	binary.BigEndian.PutUint32(b[atCRC:], crc32.Checksum(b[atAttributes:], castagnoli))
}

// HasAppendTime reports whether the timestamp type is LogAppendTime.
func (b Batch) HasAppendTime() bool { return b.attributes()&attrLogAppendTime != 0 }

// Transactional reports whether the batch is part of a transaction.
func (b Batch) Transactional() bool { return b.attributes()&attrTransactional != 0 }

// SetLeaderEpoch overwrites the leader epoch. A producer may have set its own value, which consumers would compare with
// the broker's epoch. The CRC32C does not cover this field.
func (b Batch) SetLeaderEpoch(epoch int32) {
	binary.BigEndian.PutUint32(b[atLeaderEpoch:], uint32(epoch))
}

// NextOffset returns the offset after the last record.
func (b Batch) NextOffset() int64 { return b.BaseOffset() + int64(b.lastOffsetDelta()) + 1 }

// NumRecords returns the number of records.
func (b Batch) NumRecords() int32 { return int32(binary.BigEndian.Uint32(b[atNumRecords:])) }

// Sparse reports whether the batch has fewer records than offsets.
func (b Batch) Sparse() bool { return b.lastOffsetDelta() != b.NumRecords()-1 }

// ProducerID returns the producer id, or -1 if there is none.
func (b Batch) ProducerID() int64 { return int64(binary.BigEndian.Uint64(b[atProducerID:])) }

// ProducerEpoch returns the producer epoch, or -1 if there is none.
func (b Batch) ProducerEpoch() int16 { return int16(binary.BigEndian.Uint16(b[atProducerEpoch:])) }

// BaseSequence returns the sequence number of the first record, or -1 if there is none.
func (b Batch) BaseSequence() int32 { return int32(binary.BigEndian.Uint32(b[atBaseSequence:])) }

// BaseTimestamp returns the timestamp to which the records' deltas are added, in milliseconds since the Unix epoch.
func (b Batch) BaseTimestamp() int64 { return int64(binary.BigEndian.Uint64(b[atBaseTimestamp:])) }

// MaxTimestamp returns the highest record timestamp, in milliseconds since the Unix epoch.
func (b Batch) MaxTimestamp() int64 { return int64(binary.BigEndian.Uint64(b[atMaxTimestamp:])) }

// Compression returns the compression codec of the records.
func (b Batch) Compression() Compression { return Compression(b.attributes() & attrCompression) }

func (b Batch) lastOffsetDelta() int32 { return int32(binary.BigEndian.Uint32(b[atLastOffsetDelta:])) }

func (b Batch) attributes() uint16 { return binary.BigEndian.Uint16(b[atAttributes:]) }
