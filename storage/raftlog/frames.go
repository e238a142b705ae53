package raftlog

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/crc32c"
)

// A WAL segment is a header followed by frames, all little endian (docs/internals/format/log-segment.md):
//
//	header: magic uint32, reserved 3, version uint8, base index uint64, segment id uint64, codec uint64
//	frames: type uint8, reserved 3, length or CRC32C uint32, payload, zeros up to a multiple of 8
//
// A commit frame has no payload. It holds the CRC of everything since the previous commit frame.
const (
	segmentMagic       = 0x58eb6b0d
	segmentHeaderBytes = 32
	segmentCodec       = 1
	frameHeaderBytes   = 8
	frameAlign         = 8

	frameEntry  = 1
	frameIndex  = 2 // written by older versions at the end of a full segment
	frameCommit = 3
)

// zeroCopyBytes is the minimum size of entry data that is written directly from its own buffer instead of being copied.
const zeroCopyBytes = 8 << 10

// frames holds the encoded entries of one write, without the commit frame.
type frames struct {
	buf        []byte
	large      []largeData
	largeBytes int
	positions  []uint32 // position of each entry's frame
	crc        uint32
	summed     int // number of bytes of buf that crc covers
}

// largeData is entry data that is not copied into frames.buf. It is written between buf[:at] and buf[at:].
type largeData struct {
	at   int
	data []byte
}

// framePool is shared by all logs in the process, because few of them write at the same time.
var framePool = sync.Pool{New: func() any { return new(frames) }}

// encodeFrames encodes entries as frames, including their CRCs. The caller must call release.
func encodeFrames(logs []*raft.Log) *frames {
	f := framePool.Get().(*frames) //nolint:forcetypeassert // the pool holds only *frames
	for _, l := range logs {
		f.add(l)
	}
	return f
}

// maxPooledBytes is the size of the largest buffer that is returned to the pool.
const maxPooledBytes = 1 << 20

// release returns f to the pool. The caller must not use it afterwards.
func (f *frames) release() {
	if cap(f.buf) > maxPooledBytes {
		return
	}
	clear(f.large)
	*f = frames{buf: f.buf[:0], large: f.large[:0], positions: f.positions[:0]}
	framePool.Put(f)
}

// timeBytes is the length of the binary encoding of a time.Time in UTC.
const timeBytes = 15

func (f *frames) add(l *raft.Log) {
	dataCRC := crc32.Checksum(l.Data, castagnoli)
	var arrays [2][4 * binary.MaxVarintLen64]byte
	head, ext := arrays[0][:0], arrays[1][:0]
	for _, v := range []uint64{l.Index, l.Term, uint64(l.Type), uint64(len(l.Data))} {
		head = binary.AppendUvarint(head, v)
	}
	ext = binary.AppendUvarint(ext, uint64(crcBytes+len(l.Extensions)))
	ext = binary.BigEndian.AppendUint32(ext, crc32c.Join(headCRC(l.Index, l.Term, l.Type, l.Extensions), dataCRC, len(l.Data)))

	f.positions = append(f.positions, uint32(f.bytes())) //nolint:gosec // a write is far smaller than 4 GiB
	length := len(head) + len(l.Data) + len(ext) + len(l.Extensions) + timeBytes
	f.buf = binary.LittleEndian.AppendUint32(append(f.buf, frameEntry, 0, 0, 0), uint32(length)) //nolint:gosec // at most maxEntryBytes
	f.buf = append(f.buf, head...)
	if len(l.Data) < zeroCopyBytes {
		f.buf = append(f.buf, l.Data...)
	} else {
		f.crc = crc32c.Join(f.sum(), dataCRC, len(l.Data))
		f.large = append(f.large, largeData{len(f.buf), l.Data})
		f.largeBytes += len(l.Data)
	}
	f.buf = append(append(f.buf, ext...), l.Extensions...)
	f.buf, _ = l.AppendedAt.UTC().AppendBinary(f.buf) // cannot fail for UTC
	f.buf = append(f.buf, zeros[:-length&(frameAlign-1)]...)
}

// bytes returns the total length of the frames.
func (f *frames) bytes() int { return len(f.buf) + f.largeBytes }

// sum returns the CRC of the frames.
func (f *frames) sum() uint32 {
	f.crc = crc32.Update(f.crc, castagnoli, f.buf[f.summed:])
	f.summed = len(f.buf)
	return f.crc
}

// appendTo appends the frames to a list of buffers.
func (f *frames) appendTo(bufs [][]byte) [][]byte {
	from := 0
	for _, l := range f.large {
		bufs = append(bufs, f.buf[from:l.at], l.data)
		from = l.at
	}
	return append(bufs, f.buf[from:])
}

func encodeCommit(crc uint32) []byte {
	return binary.LittleEndian.AppendUint32([]byte{frameCommit, 0, 0, 0}, crc)
}

func encodeSegmentHeader(info segmentInfo) []byte {
	b := make([]byte, 0, segmentHeaderBytes)
	for _, v := range []uint64{segmentMagic, info.BaseIndex, info.ID, info.Codec} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

// entryAt decodes the entry frame at the start of b. The entry aliases b and still includes its CRC (see unseal).
func entryAt(b []byte) (raft.Log, error) {
	if len(b) >= frameHeaderBytes && b[0] == frameEntry {
		n := binary.LittleEndian.Uint32(b[4:])
		if payload := b[frameHeaderBytes:]; uint64(n) <= uint64(len(payload)) {
			if l, ok := decodeEntry(payload[:n]); ok {
				return l, nil
			}
		}
	}
	return raft.Log{}, errors.New("no valid entry frame at the expected position")
}

// An entry's frame has a header and four varints before the data: the index, the term, the type and the data's length.
const (
	entryHeadFields   = 4
	maxEntryHeadBytes = frameHeaderBytes + entryHeadFields*binary.MaxVarintLen64
)

// dataRange returns the position and the length of the data in the entry frame that starts with head.
func dataRange(head []byte) (start int, length uint64, ok bool) {
	if len(head) < frameHeaderBytes || head[0] != frameEntry {
		return 0, 0, false
	}
	start = frameHeaderBytes
	for range entryHeadFields {
		var n int
		if length, n = binary.Uvarint(head[start:]); n <= 0 {
			return 0, 0, false
		}
		start += n
	}
	return start, length, true
}

// decodeEntry decodes the payload of an entry's frame.
func decodeEntry(p []byte) (l raft.Log, ok bool) {
	var head [3]uint64 // index, term, type
	for i := range head {
		v, n := binary.Uvarint(p)
		if n <= 0 {
			return l, false
		}
		head[i], p = v, p[n:]
	}
	var fields [2][]byte // data, extensions
	for i := range fields {
		v, n := binary.Uvarint(p)
		if n <= 0 || v > uint64(len(p)-n) {
			return l, false
		}
		end := n + int(v) //nolint:gosec // v is at most len(p)
		fields[i], p = p[n:end:end], p[end:]
	}
	l = raft.Log{Index: head[0], Term: head[1], Type: raft.LogType(head[2]), Data: fields[0], Extensions: fields[1]} //nolint:gosec // checked below
	return l, head[2] <= math.MaxUint8 && l.AppendedAt.UnmarshalBinary(p) == nil
}
