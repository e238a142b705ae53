package record

import "sync"

// Limits restrict the batches that Check accepts. A zero size means no limit.
type Limits struct {
	// MaxRecordBytes limits the total size of one record's key, value and headers. If it is set, a record must also pass
	// CheckHeaderCost.
	MaxRecordBytes int
	// MaxBatchBytes limits the size of a batch, both compressed and decompressed.
	MaxBatchBytes int
	// RequireKeys rejects records without a key.
	RequireKeys bool
	// AllowLogAppendTime accepts the timestamp type LogAppendTime, which only the broker may set. Set it for batches
	// that a broker has already stored.
	AllowLogAppendTime bool
	// AllowGaps accepts a sparse batch, which only compaction may create.
	AllowGaps bool
	// AllowTransactional accepts a batch that is part of a transaction.
	AllowTransactional bool
	// AllowControl accepts a transaction marker, which only the broker may create. It requires AllowTransactional.
	AllowControl bool
	// Inspector may be nil.
	Inspector Inspector
}

// MaxDecompressedBytes limits the decompressed size of a batch's records regardless of Limits, so that every batch that
// Check accepts can be read back.
const MaxDecompressedBytes = 256 << 20

// Stats summarizes the records of a batch.
type Stats struct {
	// Records is the number of records.
	Records int32
	// PayloadBytes counts the bytes of keys, values and headers.
	PayloadBytes int64
	// OldestMs and NewestMs are the lowest and highest record timestamps, in milliseconds since the Unix epoch.
	OldestMs, NewestMs int64
}

// maxPooledBytes is the size of the largest buffer that is returned to the pool.
const maxPooledBytes = 4 << 20

// buffers is a pool of *[]byte for decompressed records.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Check fully validates a batch that Parse has returned, including the producer fields and every decompressed record.
// It rejects unknown attributes, and also transactional batches, control batches and LogAppendTime unless l allows
// them. It also rejects a max timestamp that differs from the highest record timestamp, because lookups by time
// rely on it. The errors are *TooLargeError, *MissingKeyError, *CorruptError and that of CheckHeaderCost.
func (b Batch) Check(l Limits) (Stats, error) {
	limit := MaxDecompressedBytes
	if l.MaxBatchBytes > 0 {
		if len(b) > l.MaxBatchBytes {
			return Stats{}, &TooLargeError{What: "batch", Bytes: len(b), Limit: l.MaxBatchBytes}
		}
		limit = min(limit, l.MaxBatchBytes)
	}
	if err := b.checkHeader(l); err != nil {
		return Stats{}, err
	}
	if b.Compression() == None {
		data, err := b.records(nil, limit)
		if err != nil {
			return Stats{}, err
		}
		return b.checkRecords(data, l)
	}
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)
	data, err := b.records(*buf, limit)
	if err != nil {
		return Stats{}, err
	}
	retain(buf, data)
	return b.checkRecords(data, l)
}

func (b Batch) checkHeader(l Limits) error {
	if err := b.checkCounts(l.AllowGaps); err != nil {
		return err
	}
	attributes := b.attributes()
	switch {
	case attributes&attrTransactional != 0 && !l.AllowTransactional:
		return corrupt(atAttributes, "this request does not accept transactional batches")
	case attributes&attrTransactional != 0 && b.ProducerID() < 0:
		return corrupt(atAttributes, "a transactional batch must have a producer id")
	case attributes&attrControl != 0 && (!l.AllowControl || !b.Transactional()):
		return corrupt(atAttributes, "only the broker may write control batches")
	case attributes&attrLogAppendTime != 0 && !l.AllowLogAppendTime:
		return corrupt(atAttributes, "timestamp type must be CreateTime")
	case attributes&^(attrCompression|attrLogAppendTime|attrTransactional|attrControl) != 0:
		return corrupt(atAttributes, "unknown attributes %#04x", attributes)
	case !b.Compression().known():
		return corrupt(atAttributes, "unknown compression codec %d", b.Compression())
	}
	id, epoch, sequence := b.ProducerID(), b.ProducerEpoch(), b.BaseSequence()
	switch {
	case id < -1:
		return corrupt(atProducerID, "invalid producer id %d", id)
	case id >= 0 && epoch < 0:
		return corrupt(atProducerEpoch, "invalid producer epoch %d", epoch)
	case id >= 0 && sequence < 0 && !b.Control():
		return corrupt(atBaseSequence, "invalid base sequence %d", sequence)
	}
	return nil
}

// checkRecords validates the decompressed records in data. It allocates nothing unless it fails.
func (b Batch) checkRecords(data []byte, l Limits) (Stats, error) {
	var stats Stats
	var v recordView
	var keyless []int32
	n, base := b.NumRecords(), b.BaseTimestamp()
	c := cursor{buf: data}
	previous := int32(-1)
	for i := range n {
		start := c.pos
		payload, err := v.check(&c)
		if err != nil {
			return Stats{}, shiftError(err, HeaderBytes)
		}
		if !b.validDelta(i, previous, v.offsetDelta) {
			return Stats{}, corrupt(HeaderBytes+start, "record %d has wrong offset delta %d", i, v.offsetDelta)
		}
		previous = v.offsetDelta
		if l.MaxRecordBytes > 0 && payload > l.MaxRecordBytes {
			return Stats{}, &TooLargeError{What: "record", Bytes: payload, Limit: l.MaxRecordBytes}
		}
		if v.numHeaders > freeHeaders && l.MaxRecordBytes > 0 {
			if err := CheckHeaderCost(v.numHeaders, payload); err != nil {
				return Stats{}, err
			}
		}
		if l.RequireKeys && v.key == nil {
			keyless = append(keyless, i)
		}
		if l.Inspector != nil {
			l.Inspector.Inspect(i, v.key, v.value, v.encodedHeaders())
		}
		timestampMs, ok := timestamp(base, v.timestampDelta)
		if !ok {
			return Stats{}, corrupt(HeaderBytes+start, "timestamp of record %d overflows", i)
		}
		if i == 0 {
			stats.OldestMs, stats.NewestMs = timestampMs, timestampMs
		}
		stats.OldestMs, stats.NewestMs = min(stats.OldestMs, timestampMs), max(stats.NewestMs, timestampMs)
		stats.PayloadBytes += int64(payload)
	}
	if c.left() > 0 {
		return Stats{}, corrupt(HeaderBytes+c.pos, "%d unexpected bytes after the last record", c.left())
	}
	if stats.NewestMs != b.MaxTimestamp() && b.attributes()&attrLogAppendTime == 0 {
		return Stats{}, corrupt(atMaxTimestamp, "max timestamp is %d, but the highest record timestamp is %d", b.MaxTimestamp(), stats.NewestMs)
	}
	if len(keyless) > 0 {
		return Stats{}, &MissingKeyError{keyless}
	}
	stats.Records = n
	return stats, nil
}

// check reads the record at c, including its headers, and returns the total size of its key, value and headers.
func (v *recordView) check(c *cursor) (payload int, err error) {
	if err := v.next(c); err != nil {
		return 0, err
	}
	payload = len(v.key) + len(v.value)
	for range v.numHeaders {
		key, value, err := v.header()
		if err != nil {
			return 0, err
		}
		payload += len(key) + len(value)
	}
	return payload, v.end()
}
