package record

import (
	"encoding/binary"
	"errors"
	"math"
)

// noTimestamp is the timestamp of a record that has none.
const noTimestamp = -1

// maxListedRecords limits the number of records that an InvalidRecordsError lists, because a compressed batch can hold
// millions.
const maxListedRecords = 1000

// KafkaRules are the topic settings that Normalize validates a batch against.
type KafkaRules struct {
	// MaxMessageBytes is the topic's size limit. A batch passes if its size as sent is within the limit, or if each of
	// its records is within the limit.
	MaxMessageBytes int
	// MaxBatchBytes limits the size of the batch, both as sent and decompressed.
	MaxBatchBytes int
	// RequireKeys rejects records without a key.
	RequireKeys bool
	// AppendTime means that the broker will replace the timestamps.
	AppendTime bool
	// MinTimestampMs and MaxTimestampMs are the inclusive range of valid timestamps. A timestamp of -1 is always valid.
	MinTimestampMs, MaxTimestampMs int64
	// Inspector may be nil.
	Inspector Inspector
}

// Normalize validates a batch from Parse in the same way as an Apache Kafka broker, and returns a batch that passes
// Check with AllowTransactional.
//
// Kafka recomputes the fields that it can derive, and clients rely on that. Normalize therefore corrects several things
// that Check rejects: the max timestamp, the timestamp type, unused attribute bits, a producer id without an epoch, and
// the offset deltas of the records. It corrects the header in place. Correcting offset deltas changes the length of the
// records, so in that case it returns a new batch.
//
// The errors are *InvalidRecordsError, *TooLargeError, *CorruptError and that of CheckHeaderCost.
func (b Batch) Normalize(r KafkaRules) (Batch, Stats, error) {
	if len(b) > r.MaxBatchBytes {
		return nil, Stats{}, &TooLargeError{What: "batch", Bytes: len(b), Limit: r.MaxBatchBytes}
	}
	attributes := b.attributes()
	changed := b.normalizeHeader()
	if err := b.checkHeader(Limits{AllowTransactional: true}); err != nil {
		return nil, Stats{}, err
	}
	limit := min(r.MaxBatchBytes, MaxDecompressedBytes)
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)
	data, err := b.records(*buf, limit)
	if err != nil {
		return nil, Stats{}, err
	}
	if b.Compression() != None && cap(data) <= maxPooledBytes {
		*buf = data[:0]
	}
	// Kafka normally resets a producer's LogAppendTime flag to CreateTime. It rejects the flag if the topic itself uses
	// LogAppendTime, or if the batch has no timestamp.
	badType := attributes&attrLogAppendTime != 0 && (r.AppendTime || b.MaxTimestamp() == noTimestamp)
	stats, dense, err := b.validateRecords(data, &r, badType)
	if err != nil {
		return nil, Stats{}, err
	}
	if !dense {
		if b, err = b.renumber(data, limit); err != nil {
			return nil, Stats{}, err
		}
	}
	if changed || !dense || b.MaxTimestamp() != stats.NewestMs {
		b.setMaxTimestamp(stats.NewestMs)
	}
	return b, stats, nil
}

// normalizeHeader clears the header fields that Kafka ignores, and reports whether the CRC32C must be recomputed.
func (b Batch) normalizeHeader() (changed bool) {
	if kept := b.attributes() & (attrCompression | attrTransactional | attrControl); kept != b.attributes() {
		binary.BigEndian.PutUint16(b[atAttributes:], kept)
		changed = true
	}
	// Kafka skips the sequence check for any negative producer id, and for a producer without an epoch.
	if id := b.ProducerID(); id < -1 || id >= 0 && b.ProducerEpoch() == -1 && b.BaseSequence() >= 0 {
		binary.BigEndian.PutUint64(b[atProducerID:], math.MaxUint64)
		changed = true
	}
	return changed
}

// validateRecords walks the decompressed records. dense reports whether their offset deltas are 0, 1, 2 and so on.
func (b Batch) validateRecords(data []byte, r *KafkaRules, badType bool) (stats Stats, dense bool, err error) {
	var v recordView
	var invalid *InvalidRecordsError
	stats = Stats{Records: b.NumRecords(), OldestMs: math.MaxInt64, NewestMs: math.MinInt64}
	dense = true
	base, c := b.BaseTimestamp(), cursor{buf: data}
	for i := range stats.Records {
		start := c.pos
		payload, err := v.check(&c)
		if err != nil {
			return Stats{}, false, shiftError(err, HeaderBytes)
		}
		if payload > r.MaxMessageBytes && len(b) > r.MaxMessageBytes {
			return Stats{}, false, &TooLargeError{What: "record", Bytes: payload, Limit: r.MaxMessageBytes}
		}
		if v.numHeaders > freeHeaders {
			if err := CheckHeaderCost(v.numHeaders, payload); err != nil {
				return Stats{}, false, err
			}
		}
		timestampMs, ok := timestamp(base, v.timestampDelta)
		if !ok {
			return Stats{}, false, corrupt(HeaderBytes+start, "timestamp of record %d overflows", i)
		}
		if violation := r.violation(v.key, timestampMs, badType); violation != 0 {
			invalid = invalid.add(InvalidRecord{Index: i, Violation: violation, TimestampMs: timestampMs})
		}
		if r.Inspector != nil {
			r.Inspector.Inspect(i, v.key, v.value, v.encodedHeaders())
		}
		dense = dense && v.offsetDelta == i
		stats.OldestMs, stats.NewestMs = min(stats.OldestMs, timestampMs), max(stats.NewestMs, timestampMs)
		stats.PayloadBytes += int64(payload)
	}
	if c.left() > 0 {
		return Stats{}, false, corrupt(HeaderBytes+c.pos, "%d unexpected bytes after the last record", c.left())
	}
	if invalid != nil {
		return Stats{}, false, invalid
	}
	return stats, dense, nil
}

// violation returns the first rule that a record breaks, or 0.
func (r *KafkaRules) violation(key []byte, timestampMs int64, badType bool) Violation {
	switch {
	case r.RequireKeys && key == nil:
		return MissingKey
	case badType:
		return WrongTimestampType
	case r.AppendTime || timestampMs == noTimestamp:
		return 0
	case timestampMs < r.MinTimestampMs:
		return TimestampTooOld
	case timestampMs > r.MaxTimestampMs:
		return TimestampTooNew
	default:
		return 0
	}
}

// renumber returns a copy of the batch whose records have dense offset deltas. data holds the decompressed and
// validated records. The caller must recompute the CRC32C.
func (b Batch) renumber(data []byte, limit int) (Batch, error) {
	records := make([]byte, 0, len(data))
	c := cursor{buf: data}
	for i := range int64(b.NumRecords()) {
		records = appendRenumbered(records, &c, i)
	}
	out, err := compress(append([]byte(nil), b[:HeaderBytes]...), b.Compression(), records)
	if err != nil {
		return nil, errors.Join(ErrCorrupt, err)
	}
	if size := max(len(out), len(records)); size > limit {
		return nil, &TooLargeError{What: "batch", Bytes: size, Limit: limit}
	}
	binary.BigEndian.PutUint32(out[atLength:], uint32(len(out)-lengthOverhead)) //nolint:gosec // at most limit
	return out, nil
}

// appendRenumbered appends the validated record at c to dst, with the given offset delta.
func appendRenumbered(dst []byte, c *cursor, offsetDelta int64) []byte {
	length := int(c.varint())
	start, end := c.pos, c.pos+length
	c.pos++     // attributes
	c.varlong() // timestamp delta
	head := c.buf[start:c.pos]
	c.varint() // offset delta
	tail := c.buf[c.pos:end]
	c.pos = end
	dst = binary.AppendVarint(dst, int64(len(head)+varlongBytes(offsetDelta)+len(tail)))
	return append(binary.AppendVarint(append(dst, head...), offsetDelta), tail...)
}
