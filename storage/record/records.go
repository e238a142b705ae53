package record

import (
	"iter"
	"math"
	"slices"
)

// Header is a key-value pair that is attached to a record. A nil value is null.
type Header struct {
	Key   string
	Value []byte
}

// Record is one record. A nil key or value is null, which is not the same as empty.
type Record struct {
	Offset, TimestampMs int64
	Key, Value          []byte
	Headers             []Header
}

// LastHeader returns the value of the last header with a key. As in Kafka, a later header overrides an earlier one.
func (r *Record) LastHeader(key string) (value []byte, ok bool) {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == key {
			return h.Value, true
		}
	}
	return nil, false
}

// recordView is a record that is read in place.
type recordView struct {
	timestampDelta int64
	offsetDelta    int32
	key, value     []byte
	numHeaders     int
	headers        cursor
	headersStart   int // the position of the first header in headers
}

// next reads the record at c into v, except for its headers. The position in an error is relative to the start of the
// records.
func (v *recordView) next(c *cursor) error {
	start := c.pos
	length := int(c.varint())
	if c.failure == "" && (length < minRecordBytes-1 || length > c.left()) {
		c.fail("record length is out of range")
	}
	if c.failure != "" {
		return corrupt(start, "%s", c.failure)
	}
	r := cursor{buf: c.buf[:c.pos+length], pos: c.pos + 1} // skips the unused record attributes
	v.timestampDelta = r.varlong()
	v.offsetDelta = r.varint()
	v.key = r.bytes(true)
	v.value = r.bytes(true)
	n := int(r.varint())
	// A header has at least two bytes.
	if r.failure == "" && (n < 0 || n > r.left()/2) {
		r.fail("header count is out of range")
	}
	if r.failure != "" {
		return corrupt(r.pos, "%s", r.failure)
	}
	c.pos += length
	v.numHeaders, v.headers, v.headersStart = n, r, r.pos
	return nil
}

// header reads the next header.
func (v *recordView) header() (key, value []byte, err error) {
	c := &v.headers
	at := c.pos
	key = c.bytes(false)
	value = c.bytes(true)
	if c.failure != "" {
		return nil, nil, corrupt(at, "%s", c.failure)
	}
	return key, value, nil
}

// encodedHeaders returns all headers of a record that has passed check.
func (v *recordView) encodedHeaders() EncodedHeaders { return v.headers.buf[v.headersStart:] }

// end checks that the record has no bytes after its headers.
func (v *recordView) end() error {
	if v.headers.left() > 0 {
		return corrupt(v.headers.pos, "%d unexpected bytes after the record's headers", v.headers.left())
	}
	return nil
}

// timestamp adds a record's delta to the base timestamp. ok is false if the sum overflows.
func timestamp(base, delta int64) (sum int64, ok bool) {
	sum = base + delta
	return sum, (sum < base) == (delta < 0)
}

// All iterates over the records, with absolute offsets. Keys and values alias the batch, or a separate buffer if the
// batch is compressed. An error is yielded with a zero record and ends the iteration. All validates each record as it
// decodes it, but an untrusted batch still needs Check.
func (b Batch) All() iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		data, err := b.records(nil, MaxDecompressedBytes)
		if err != nil {
			yield(Record{}, err)
			return
		}
		if err := b.walk(data, func(r Record, _ []byte) bool { return yield(r, nil) }); err != nil {
			yield(Record{}, err)
		}
	}
}

// walk decodes data, the uncompressed records of b. It calls visit with each record and its encoded form until visit
// returns false.
func (b Batch) walk(data []byte, visit func(r Record, encoded []byte) bool) error {
	c := cursor{buf: data}
	previous := int32(-1)
	for i := range b.NumRecords() {
		start := c.pos
		r, err := b.record(&c, i, previous)
		if err != nil {
			return shiftError(err, HeaderBytes)
		}
		previous = int32(r.Offset - b.BaseOffset())
		if !visit(r, data[start:c.pos]) {
			return nil
		}
	}
	if c.left() > 0 {
		return corrupt(HeaderBytes+c.pos, "%d unexpected bytes after the last record", c.left())
	}
	return nil
}

// validDelta reports whether record i may have the given offset delta. previous is the delta of the record before it,
// or -1. Deltas must increase, leave room for the remaining records, and end with the last offset delta of the batch.
// In a dense batch, only the delta i meets these conditions.
func (b Batch) validDelta(i, previous, delta int32) bool {
	remaining := b.NumRecords() - 1 - i
	highest := b.lastOffsetDelta() - remaining
	return delta > previous && (delta == highest || delta < highest && remaining > 0)
}

// record decodes record i. previous is the offset delta of the record before it, or -1.
func (b Batch) record(c *cursor, i, previous int32) (Record, error) {
	var v recordView
	start := c.pos
	if err := v.next(c); err != nil {
		return Record{}, err
	}
	if !b.validDelta(i, previous, v.offsetDelta) {
		return Record{}, corrupt(start, "record %d has wrong offset delta %d", i, v.offsetDelta)
	}
	r := Record{Offset: b.BaseOffset() + int64(v.offsetDelta), Key: v.key, Value: v.value}
	var ok bool
	if r.TimestampMs, ok = timestamp(b.BaseTimestamp(), v.timestampDelta); !ok {
		return Record{}, corrupt(start, "timestamp of record %d overflows", i)
	}
	if b.attributes()&attrLogAppendTime != 0 {
		r.TimestampMs = b.MaxTimestamp()
	}
	if v.numHeaders > 0 {
		r.Headers = make([]Header, v.numHeaders)
	}
	for h := range r.Headers {
		key, value, err := v.header()
		if err != nil {
			return Record{}, err
		}
		r.Headers[h] = Header{Key: string(key), Value: value}
	}
	return r, v.end()
}

// records returns the uncompressed records. If the batch is not compressed, they alias b. Otherwise it decompresses at
// most limit bytes into dst or a larger buffer.
func (b Batch) records(dst []byte, limit int) ([]byte, error) {
	data := b[HeaderBytes:]
	c := b.Compression()
	if c != None {
		out, err := decompress(dst, c, data, limit)
		if err != nil {
			return nil, err
		}
		data = out
	}
	if n := b.NumRecords(); n < 1 || int64(n)*minRecordBytes > int64(len(data)) || len(data) > math.MaxInt32 {
		return nil, corrupt(atNumRecords, "invalid record count %d for %d bytes of records", n, len(data))
	}
	return data, nil
}
