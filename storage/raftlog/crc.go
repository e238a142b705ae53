package raftlog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// An entry's CRC (docs/internals/format/log-entry-crc.md) is stored big endian at the start of its extensions:
//
//	+---------------+--------------------+
//	| CRC32C uint32 | extensions of Raft |
//	+---------------+--------------------+
//
// It covers the index and term (uint64 each), the type (1 byte), Raft's own extensions, and the data.
const crcBytes = 4

// entryCRC computes the CRC of an entry. ext holds the entry's extensions without the CRC.
func entryCRC(index, term uint64, typ raft.LogType, ext, data []byte) uint32 {
	return crc32.Update(headCRC(index, term, typ, ext), castagnoli, data)
}

// headCRC returns the CRC of all fields of an entry that precede its data.
func headCRC(index, term uint64, typ raft.LogType, ext []byte) uint32 {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], index)
	binary.BigEndian.PutUint64(head[8:], term)
	head[16] = byte(typ)
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, ext)
}

// checkCRC verifies that a stored entry has index want and a valid CRC. It returns a description of the problem, or ""
// if there is none.
func checkCRC(want, index, term uint64, typ raft.LogType, ext, data []byte) string {
	if index != want {
		return fmt.Sprintf("found the entry for index %d instead", index)
	}
	if len(ext) < crcBytes {
		return "entry has no CRC"
	}
	stored, computed := binary.BigEndian.Uint32(ext), entryCRC(index, term, typ, ext[crcBytes:], data)
	if stored != computed {
		return fmt.Sprintf("CRC mismatch: stored %08x, computed %08x", stored, computed)
	}
	return ""
}

// seal returns copies of the entries with their CRCs added. It does not modify the originals, because Raft shares them
// with other goroutines.
func seal(logs []*raft.Log) []*raft.Log {
	size := 0
	for _, l := range logs {
		size += crcBytes + len(l.Extensions)
	}
	exts := make([]byte, 0, size)
	copies := make([]raft.Log, len(logs))
	sealed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		from := len(exts)
		exts = binary.BigEndian.AppendUint32(exts, entryCRC(l.Index, l.Term, l.Type, l.Extensions, l.Data))
		exts = append(exts, l.Extensions...)
		copies[i] = *l
		copies[i].Extensions = exts[from:len(exts):len(exts)]
		sealed[i] = &copies[i]
	}
	return sealed
}

// unseal verifies an entry that was read at index and removes its CRC. It returns a description of the problem, or ""
// if there is none.
func unseal(l *raft.Log, index uint64) (reason string) {
	if reason = checkCRC(index, l.Index, l.Term, l.Type, l.Extensions, l.Data); reason != "" {
		return reason
	}
	l.Extensions = l.Extensions[crcBytes:]
	if len(l.Extensions) == 0 {
		l.Extensions = nil
	}
	return ""
}
