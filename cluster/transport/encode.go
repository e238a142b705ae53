package transport

import (
	"encoding/binary"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// The type bytes of MessagePack.
const (
	packMap      = 0x80 // plus the number of fields
	packArray    = 0x90 // plus the number of items
	packString   = 0xa0 // plus the length
	packNil      = 0xc0
	packBytes32  = 0xc6
	packExt8     = 0xc7
	packUint64   = 0xcf
	packString32 = 0xdb
	packArray16  = 0xdc
	packArray32  = 0xdd

	extTime      = 0xff
	extTimeBytes = 12
)

// copyBelow is the size in bytes below which copying an entry is cheaper than passing it to writev as a separate
// buffer.
const copyBelow = 4 << 10

// encoder encodes AppendEntries requests in the wire protocol of hashicorp/raft
// (docs/internals/format/raft-preface.md). It replaces hashicorp/raft's encoder, which copies each entry twice.
type encoder struct {
	buf     []byte // everything except large entry data
	flushed int    // buf[:flushed] is already in parts
	parts   net.Buffers
}

// encode returns the encoded request. The result refers to the entries' data, and is valid until the next call.
func (e *encoder) encode(a *raft.AppendEntriesRequest) net.Buffers {
	e.buf, e.flushed, e.parts = append(e.buf[:0], rpcAppendEntries, packMap+10), 0, e.parts[:0]
	e.number("Checksum", uint64(checksum(a))) // It comes first, so that a corrupt length cannot hide it.
	e.number("ProtocolVersion", uint64(a.ProtocolVersion))
	e.bytes("ID", a.ID)
	e.bytes("Addr", a.Addr)
	e.bytes("Leader", a.Leader) //nolint:staticcheck // the library still sets it
	e.number("Term", a.Term)
	e.number("PrevLogEntry", a.PrevLogEntry)
	e.number("PrevLogTerm", a.PrevLogTerm)
	e.number("LeaderCommitIndex", a.LeaderCommitIndex)
	e.buf = binary.BigEndian.AppendUint32(e.field("Entries", packArray32), uint32(len(a.Entries)))
	for _, l := range a.Entries {
		e.buf = append(e.buf, packMap+6)
		e.number("Index", l.Index)
		e.number("Term", l.Term)
		e.number("Type", uint64(l.Type))
		e.bytes("Data", l.Data)
		e.bytes("Extensions", l.Extensions)
		e.time("AppendedAt", l.AppendedAt)
	}
	e.parts = append(e.parts, e.buf[e.flushed:])
	return e.parts
}

// field returns e.buf with a field name and the type byte of its value appended.
func (e *encoder) field(name string, kind byte) []byte {
	return append(append(append(e.buf, packString+byte(len(name))), name...), kind)
}

func (e *encoder) number(name string, v uint64) {
	e.buf = binary.BigEndian.AppendUint64(e.field(name, packUint64), v)
}

func (e *encoder) bytes(name string, b []byte) {
	if b == nil {
		e.buf = e.field(name, packNil)
		return
	}
	e.buf = binary.BigEndian.AppendUint32(e.field(name, packBytes32), uint32(len(b)))
	if len(b) < copyBelow {
		e.buf = append(e.buf, b...)
		return
	}
	e.parts, e.flushed = append(e.parts, e.buf[e.flushed:], b), len(e.buf)
}

func (e *encoder) time(name string, t time.Time) {
	e.buf = append(e.field(name, packExt8), extTimeBytes, extTime)
	e.buf = binary.BigEndian.AppendUint32(e.buf, uint32(t.Nanosecond()))
	e.buf = binary.BigEndian.AppendUint64(e.buf, uint64(t.Unix()))
}
