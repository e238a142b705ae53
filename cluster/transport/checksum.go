package transport

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"sync"

	"github.com/hashicorp/raft"
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)

	errChecksum = errors.New("checksum mismatch in AppendEntries")
)

// checksum returns the checksum of a request, as defined in docs/internals/format/raft-preface.md. It covers the values
// and not their encoding, so that the CRC of an entry's data can be reused for several followers. cache may be nil.
func checksum(a *raft.AppendEntriesRequest, cache *crcCache) uint32 {
	const requestValues, entryValues = 6, 7
	values := make([]byte, 0, 8*(requestValues+entryValues*len(a.Entries)))
	for _, v := range [requestValues]uint64{crcOf(a.ID), crcOf(a.Addr), a.Term, a.PrevLogEntry, a.PrevLogTerm, a.LeaderCommitIndex} {
		values = binary.BigEndian.AppendUint64(values, v)
	}
	for _, l := range a.Entries {
		for _, v := range [entryValues]uint64{
			l.Index, l.Term, uint64(l.Type), cache.dataCRC(l), crcOf(l.Extensions),
			uint64(l.AppendedAt.Unix()), uint64(l.AppendedAt.Nanosecond()),
		} {
			values = binary.BigEndian.AppendUint64(values, v)
		}
	}
	return crc32.Checksum(values, castagnoli)
}

func crcOf(b []byte) uint64 { return uint64(crc32.Checksum(b, castagnoli)) }

// crcCache holds the CRCs of the entries that a leader has sent last, so that it hashes an entry once for all followers
// that keep up. Within a Raft group, an index and a term identify an entry. It is safe for concurrent use.
type crcCache [128]struct {
	mu               sync.Mutex
	index, term, crc uint64
}

// dataCRC returns the CRC of an entry's data. A nil cache always computes it.
func (c *crcCache) dataCRC(l *raft.Log) uint64 {
	if c == nil {
		return crcOf(l.Data)
	}
	slot := &c[l.Index%uint64(len(c))]
	slot.mu.Lock()
	defer slot.mu.Unlock()
	if slot.index != l.Index || slot.term != l.Term {
		slot.index, slot.term, slot.crc = l.Index, l.Term, crcOf(l.Data)
	}
	return slot.crc
}
