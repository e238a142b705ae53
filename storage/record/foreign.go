package record

import (
	"encoding/binary"
	"math"
)

// ParseForeign is like ParseStored for the response of another broker to a fetch. It also accepts a batch without
// records, which Kafka's compaction leaves behind. ErrTruncated is normal for the last batch of a response.
func ParseForeign(b []byte) (first Batch, rest []byte, err error) {
	// A message of an older format can be shorter than a header, and must not pass for a truncated batch.
	if len(b) > atMagic && b[atMagic] != magic {
		return nil, nil, corrupt(atMagic, "unsupported message format %d, expected %d", int8(b[atMagic]), magic)
	}
	if first, rest, err = cut(b); err != nil {
		return nil, nil, err
	}
	if err := first.checkCRC(); err != nil {
		return nil, nil, err
	}
	switch base, delta := first.BaseOffset(), first.lastOffsetDelta(); {
	case first.NumRecords() != 0:
		err = first.checkCounts(true)
	case delta < 0 || base < 0 || base >= math.MaxInt64-int64(delta):
		err = corrupt(atBaseOffset, "invalid base offset %d or last offset delta %d", base, delta)
	}
	if err != nil {
		return nil, nil, err
	}
	return first, rest, nil
}

// Adopt corrects the header of a batch from ParseForeign in place, so that it can be stored, and validates the batch with
// Check. The batch must have records, and they do not change. maxBytes is as Limits.MaxBatchBytes, but must be positive.
//
// Adopt sets the leader epoch to 0, and clears the delete horizon and the other fields that consumers ignore. It derives
// the last offset and the max timestamp from the records, so NextOffset may decrease.
func (b Batch) Adopt(maxBytes int) error {
	limits := Limits{MaxBatchBytes: maxBytes, AllowLogAppendTime: true, AllowGaps: true, AllowTransactional: true, AllowControl: true}
	b.SetLeaderEpoch(0)
	if !b.Sparse() { // Nearly all dense batches need no correction, and are decompressed only once.
		if _, err := b.Check(limits); err == nil {
			return nil
		}
	}
	appendTime := b.attributes() & attrLogAppendTime
	b.normalizeHeader()
	binary.BigEndian.PutUint16(b[atAttributes:], b.attributes()|appendTime)
	if err := b.checkHeader(limits); err != nil {
		return err
	}
	if err := b.deriveHeader(min(maxBytes, MaxDecompressedBytes)); err != nil {
		return err
	}
	_, err := b.Check(limits)
	return err
}

// deriveHeader lowers the last offset delta to that of the last record, and recomputes the max timestamp and the CRC32C.
func (b Batch) deriveHeader(limit int) error {
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)
	data, err := b.records(*buf, limit)
	if err != nil {
		return err
	}
	if b.Compression() != None {
		retain(buf, data)
	}
	var v recordView
	c, newestMs := cursor{buf: data}, int64(math.MinInt64)
	for range b.NumRecords() {
		if err := v.next(&c); err != nil {
			return shiftError(err, HeaderBytes)
		}
		newestMs = max(newestMs, b.BaseTimestamp()+v.timestampDelta) // Check rejects an overflow.
	}
	if b.HasAppendTime() {
		newestMs = b.MaxTimestamp()
	}
	binary.BigEndian.PutUint32(b[atLastOffsetDelta:], uint32(min(v.offsetDelta, b.lastOffsetDelta())))
	b.setMaxTimestamp(newestMs)
	return nil
}

// Decompress returns the decompressed records of a compressed batch, for a caller that decodes them itself. It returns a
// *TooLargeError instead of more than maxBytes.
func Decompress(c Compression, records []byte, maxBytes int) ([]byte, error) {
	return decompress(nil, c, records, maxBytes)
}
