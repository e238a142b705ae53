package transport

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)

	errChecksum = errors.New("checksum mismatch")
)

// checksum returns the checksum of a request, as defined in docs/internals/format/raft-preface.md. It covers the values
// and not their encoding.
func checksum(a *raft.AppendEntriesRequest) uint32 {
	const requestValues, entryValues = 6, 7
	values := make([]byte, 0, 8*(requestValues+entryValues*len(a.Entries)))
	for _, v := range [requestValues]uint64{crcOf(a.ID), crcOf(a.Addr), a.Term, a.PrevLogEntry, a.PrevLogTerm, a.LeaderCommitIndex} {
		values = binary.BigEndian.AppendUint64(values, v)
	}
	for _, l := range a.Entries {
		for _, v := range [entryValues]uint64{
			l.Index, l.Term, uint64(l.Type), crcOf(l.Data), crcOf(l.Extensions),
			uint64(l.AppendedAt.Unix()), uint64(l.AppendedAt.Nanosecond()),
		} {
			values = binary.BigEndian.AppendUint64(values, v)
		}
	}
	return crc32.Checksum(values, castagnoli)
}

func crcOf(b []byte) uint64 { return uint64(crc32.Checksum(b, castagnoli)) }
