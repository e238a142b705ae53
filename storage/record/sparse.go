package record

import (
	"bytes"
	"encoding/binary"
	"iter"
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
	data, err := b.pooledRecords(in)
	if err != nil {
		return nil, err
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
		return kept.appendBatch(nil, b, b.BaseOffset(), b.Compression())
	}
}

// MayContain reports whether the encoded records contain a text, such as the key of a header, or cannot be
// decompressed. It is much faster than decoding them.
func (b Batch) MayContain(text string) bool {
	in := buffers.Get().(*[]byte)
	defer buffers.Put(in)
	data, err := b.pooledRecords(in)
	return err != nil || bytes.Contains(data, []byte(text))
}

// Slice returns a copy of a dense, uncompressed batch with only the records in some ranges of offsets. The ranges include
// both ends, and must be sorted, disjoint and within the batch. There must be at least one. Unlike Filter, Slice reads
// only the lengths of the records, so it keeps the maximum timestamp of b.
func (b Batch) Slice(ranges iter.Seq2[int64, int64]) (Batch, error) {
	if _, _, err := Parse(b); err != nil { // The new CRC must not hide a corruption.
		return nil, err
	}
	out := buffers.Get().(*[]byte)
	defer buffers.Put(out)
	kept, c, offset := newSelection(*out), cursor{buf: b, pos: HeaderBytes}, b.BaseOffset()
	positionOf := func(target int64) int {
		for ; offset < target && c.failure == ""; offset++ {
			c.bytes(false)
		}
		return c.pos
	}
	for first, last := range ranges {
		from, to := positionOf(first), positionOf(last+1)
		if c.failure != "" {
			return nil, corrupt(c.pos, "%s", c.failure)
		}
		kept.data, kept.lastOffset = append(kept.data, b[from:to]...), last
		kept.records += int32(last - first + 1)
	}
	retain(out, kept.data)
	kept.maxTimestampMs = b.MaxTimestamp()
	return kept.appendBatch(make([]byte, 0, HeaderBytes+len(kept.data)), b, b.BaseOffset(), None)
}

// minCompressedRunBytes is the size from which AppendDense compresses a run of records. Most runs have a record or two,
// and compressing each of those would cost much time and save little space.
const minCompressedRunBytes = 4 << 10

// AppendDense appends the records of b from offset on to dst, as one dense batch for each run of consecutive offsets.
// It serves clients that cannot decode sparse batches. The result may be many times larger than b, so AppendDense stops
// before the run that would make dst exceed maxBytes, unless dst is empty. It returns dst and the offset at which to
// continue.
func (b Batch) AppendDense(dst []byte, offset int64, maxBytes int) (out []byte, next int64, err error) {
	in := buffers.Get().(*[]byte)
	defer buffers.Put(in)
	data, err := b.pooledRecords(in)
	if err != nil {
		return nil, 0, err
	}
	run := newSelection(nil)
	endRun := func() (fits bool) {
		codec := None
		if len(run.data) >= minCompressedRunBytes {
			codec = b.Compression()
		}
		var longer []byte
		longer, err = run.appendBatch(dst, b, run.lastOffset+1-int64(run.records), codec)
		if fits = err == nil && (len(dst) == 0 || len(longer) <= maxBytes); fits {
			dst, offset = longer, run.lastOffset+1
		}
		run = newSelection(run.data)
		return fits
	}
	walkErr := b.walk(data, func(r Record, encoded []byte) bool {
		if run.records > 0 && r.Offset > run.lastOffset+1 && !endRun() {
			return false
		}
		if r.Offset >= offset {
			run.data = appendRenumbered(run.data, &cursor{buf: encoded}, int64(run.records))
			run.count(&r)
		}
		return true
	})
	if walkErr != nil {
		return nil, 0, walkErr
	}
	if run.records > 0 {
		endRun()
	}
	return dst, offset, err
}

// pooledRecords returns the uncompressed records of b. If b is compressed, they are valid until the buffer is returned
// to the pool.
func (b Batch) pooledRecords(pooled *[]byte) ([]byte, error) {
	data, err := b.records(*pooled, MaxDecompressedBytes)
	if err == nil && b.Compression() != None {
		retain(pooled, data)
	}
	return data, err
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
func (s *selection) appendBatch(dst []byte, original Batch, baseOffset int64, codec Compression) ([]byte, error) {
	at := len(dst)
	dst, err := compress(append(dst, original[:HeaderBytes]...), codec, s.data)
	if err != nil {
		return nil, err
	}
	b := Batch(dst[at:])
	b.SetBaseOffset(baseOffset)
	binary.BigEndian.PutUint32(b[atLength:], uint32(len(b)-lengthOverhead))
	binary.BigEndian.PutUint32(b[atLastOffsetDelta:], uint32(s.lastOffset-baseOffset))
	binary.BigEndian.PutUint16(b[atAttributes:], b.attributes()&^attrCompression|uint16(codec))
	if sequence := int64(b.BaseSequence()); sequence >= 0 { // a record's sequence number follows from its offset delta
		binary.BigEndian.PutUint32(b[atBaseSequence:], uint32((sequence+baseOffset-original.BaseOffset())&math.MaxInt32))
	}
	binary.BigEndian.PutUint32(b[atNumRecords:], uint32(s.records))
	b.setMaxTimestamp(s.maxTimestampMs)
	return dst, nil
}
