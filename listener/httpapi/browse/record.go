package browse

import (
	"bytes"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// recordOverheadBytes and headerOverheadBytes estimate the size of a record and of a header apart from their
	// content, both in memory and in a response.
	recordOverheadBytes = 128
	headerOverheadBytes = 48
	// maxTruncatedHeaders is how many headers a record keeps if the request limits the size of values.
	maxTruncatedHeaders = 100
)

// Record is a record that is returned to a client. It owns its memory.
type Record struct {
	record.Record
	Partition int32
	// SizeBytes is the size of the key, the value and the headers before truncation.
	SizeBytes int
	// Truncated means that a part of the record was left out because of Source.MaxValueBytes.
	Truncated bool
	// DecodedKey and DecodedValue are nil unless the key or the value was decoded with a schema or a Format.
	DecodedKey, DecodedValue *registry.Decoded

	// ordinal is the number of records that the lane has examined before this one.
	ordinal int64
}

// newRecord copies r out of its batch, so that a few small records do not keep large batches in memory.
func newRecord(partition int32, r *record.Record, maxValueBytes int) Record {
	out := Record{Record: *r, Partition: partition, SizeBytes: contentBytes(r)}
	if maxValueBytes > 0 && len(r.Headers) > maxTruncatedHeaders {
		out.Headers, out.Truncated = r.Headers[:maxTruncatedHeaders], true
	}
	clone := func(b []byte) []byte {
		if maxValueBytes > 0 && len(b) > maxValueBytes {
			b, out.Truncated = truncate(b, maxValueBytes), true
		}
		return bytes.Clone(b)
	}
	out.Key, out.Value = clone(r.Key), clone(r.Value)
	headers := out.Headers
	out.Headers = make([]record.Header, len(headers))
	for i, h := range headers {
		out.Headers[i] = record.Header{Key: string(clone([]byte(h.Key))), Value: clone(h.Value)}
	}
	return out
}

// truncate returns at most n bytes of b, which must be longer. It does not split a character, so text remains text.
func truncate(b []byte, n int) []byte {
	for start := n; start >= 0 && start > n-utf8.UTFMax; start-- {
		if _, size := utf8.DecodeRune(b[start:]); size > 1 && start+size > n {
			return b[:start]
		}
	}
	return b[:n]
}

func contentBytes(r *record.Record) int {
	n := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}

// cost returns how much of MaxPageBytes the record takes.
func (r *Record) cost() int {
	return recordOverheadBytes + contentBytes(&r.Record) + len(r.Headers)*headerOverheadBytes + decodedCost(r.DecodedKey) + decodedCost(r.DecodedValue)
}
