package record

import (
	"encoding/binary"
	"math"
)

// Filter calls keep once for each record, in order, and returns a batch of the records for which keep returned true.
// The result is b itself if all records stay, and nil if none does. The key, the value and the header values of a
// record are valid only during the call to keep.
//
// A new batch has the base offset, the base timestamp, the producer fields and the codec of b, so the surviving records
// keep their encoding. It ends with the last surviving record. The errors are *TooLargeError and *CorruptError.
func (b Batch) Filter(keep func(Record) bool) (Batch, error) {
	in, out := buffers.Get().(*[]byte), buffers.Get().(*[]byte)
	defer buffers.Put(in)
	defer buffers.Put(out)
	data, err := b.records(*in, MaxDecompressedBytes)
	if err != nil {
		return nil, err
	}
	if b.Compression() != None {
		retain(in, data)
	}
	kept := newSelection(*out)
	err = b.walk(data, func(r Record, encoded []byte) bool {
		if keep(r) {
			kept.data = append(kept.data, encoded...)
			kept.count(&r)
		}
		return true
	})
	retain(out, kept.data)
	switch {
	case err != nil || kept.records == 0:
		return nil, err
	case kept.records == b.NumRecords():
		return b, nil
	default:
		return kept.appendBatch(nil, b, b.BaseOffset())
	}
}

// retain makes data the buffer that is returned to the pool, unless it is too large.
func retain(pooled *[]byte, data []byte) {
	if cap(data) <= maxPooledBytes {
		*pooled = data[:0]
	}
}

// selection collects some of the records of a batch.
type selection struct {
	data                       []byte // the encoded records
	records                    int32
	lastOffset, maxTimestampMs int64
}

func newSelection(buf []byte) selection {
	return selection{data: buf[:0], maxTimestampMs: math.MinInt64}
}

// count accounts for a record that the caller has appended to data.
func (s *selection) count(r *Record) {
	s.records++
	s.lastOffset, s.maxTimestampMs = r.Offset, max(s.maxTimestampMs, r.TimestampMs)
}

// appendBatch appends a batch of the selected records to dst. The offset deltas of the records must be relative to
// baseOffset. The header fields that do not depend on the records are those of the original batch.
func (s *selection) appendBatch(dst []byte, original Batch, baseOffset int64) ([]byte, error) {
	at := len(dst)
	dst, err := compress(append(dst, original[:HeaderBytes]...), original.Compression(), s.data)
	if err != nil {
		return nil, err
	}
	b := Batch(dst[at:])
	b.SetBaseOffset(baseOffset)
	binary.BigEndian.PutUint32(b[atLength:], uint32(len(b)-lengthOverhead))
	binary.BigEndian.PutUint32(b[atLastOffsetDelta:], uint32(s.lastOffset-baseOffset))
	binary.BigEndian.PutUint32(b[atNumRecords:], uint32(s.records))
	b.setMaxTimestamp(s.maxTimestampMs)
	return dst, nil
}
