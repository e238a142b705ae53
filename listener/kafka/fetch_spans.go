package kafka

import (
	"context"
	"hash/crc32"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// rereadBytes limits how much of an evicted response is reread at a time. A larger batch is still read whole.
	rereadBytes = 512 << 10
	// batchPrefixBytes is the size of a record batch's base offset and length.
	batchPrefixBytes = 12
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// span is a section of a fetch response frame. It contains either protocol fields or whole record batches of one
// partition.
type span struct {
	size  int
	parts [][]byte // nil for evicted batches
	// source is nil for protocol fields, which are never evicted.
	source *fetch.ReadSource
	// offset and checksum identify evicted batches. They are the base offset of the first batch and the CRC32C of all
	// the batches.
	offset   int64
	checksum uint32
	// acquired is fetchedRecords.acquired.
	acquired []share.Range
}

// evictedSpans returns spans that describe the batches of s without holding their bytes. Each span covers at most limit
// bytes, or a single larger batch.
func (s *span) evictedSpans(limit int) []span {
	var out []span
	in := partsReader{rest: s.parts}
	for left := s.size; left > 0; {
		var prefix [batchPrefixBytes]byte
		filled := 0
		in.read(len(prefix), func(b []byte) { filled += copy(prefix[filled:], b) })
		head := record.Batch(prefix[:])
		size := head.SizeBytes()
		if len(out) == 0 || out[len(out)-1].size+size > limit {
			out = append(out, span{source: s.source, offset: head.BaseOffset(), acquired: s.acquired})
		}
		last := &out[len(out)-1]
		last.checksum = crc32.Update(last.checksum, castagnoli, prefix[:])
		in.read(size-len(prefix), func(b []byte) { last.checksum = crc32.Update(last.checksum, castagnoli, b) })
		last.size += size
		left -= size
	}
	return out
}

// reread reads the batches of an evicted span.
func (s *span) reread(ctx context.Context, rd *fetch.Reader) (record.SharedBatches, error) {
	if s.acquired != nil {
		return rd.RereadAcquired(ctx, *s.source, s.offset, s.size, s.acquired)
	}
	return rd.Reread(ctx, *s.source, s.offset, s.size)
}

// matches reports whether parts are the bytes that were evicted from s.
func (s *span) matches(parts [][]byte) bool {
	checksum := uint32(0)
	for _, part := range parts {
		checksum = crc32.Update(checksum, castagnoli, part)
	}
	return sizeOf(parts) == s.size && checksum == s.checksum
}

func sizeOf(parts [][]byte) (n int) {
	for _, part := range parts {
		n += len(part)
	}
	return n
}

// partsReader reads a sequence of buffers without changing it.
type partsReader struct {
	head []byte // the unread part of the current buffer
	rest [][]byte
}

// read calls use with the next n bytes, in one or more pieces. It stops early at the end of the buffers.
func (r *partsReader) read(n int, use func([]byte)) {
	for n > 0 && (len(r.head) > 0 || len(r.rest) > 0) {
		if len(r.head) == 0 {
			r.head, r.rest = r.rest[0], r.rest[1:]
		}
		k := min(n, len(r.head))
		use(r.head[:k])
		r.head, n = r.head[k:], n-k
	}
}
