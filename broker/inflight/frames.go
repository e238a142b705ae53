package inflight

import "encoding/binary"

// RFC 9113: a client begins with a preface. Then comes one frame after the other, each with its length (3 bytes), type,
// flags and stream (4).
const (
	prefaceBytes     = 24
	frameHeaderBytes = 9

	frameData         = 0x0
	frameHeaders      = 0x1
	frameRSTStream    = 0x3
	frameWindowUpdate = 0x8
	flagEndStream     = 0x1
	flagPadded        = 0x8
)

// messagePrefixBytes is the length of the prefix of each gRPC message: a byte on compression, and the length.
const messagePrefixBytes = 5

// frameHeader is the beginning of a frame.
type frameHeader [frameHeaderBytes]byte

func (h *frameHeader) length() int    { return int(binary.BigEndian.Uint32(h[:]) >> 8) }
func (h *frameHeader) kind() byte     { return h[3] }
func (h *frameHeader) flags() byte    { return h[4] }
func (h *frameHeader) stream() uint32 { return binary.BigEndian.Uint32(h[5:]) &^ (1 << 31) }

// frames follows the bytes of a client, far enough to know each message's length when its first bytes come. Bytes that are no
// HTTP/2 do no harm: gRPC ends the connection.
type frames struct {
	// begins is called with a message that goes on behind its first frame.
	begins func(stream uint32, bytes int64) *Transfer
	// calls counts the calls that have begun.
	calls int64

	skip   int // bytes to pass over
	header frameHeader
	got    int // of header

	// The DATA frame that is being read.
	padded  bool // its first byte, the length of the padding, is to come
	data    int  // bytes to come, without padding
	padding int
	message message

	parts map[uint32]message // messages that have begun in earlier frames, by stream
}

// message is how far a message has come.
type message struct {
	prefix   [messagePrefixBytes]byte
	got      int   // of prefix
	left     int64 // bytes behind the prefix
	transfer *Transfer
}

func newFrames(begins func(uint32, int64) *Transfer) *frames {
	return &frames{begins: begins, skip: prefaceBytes, parts: make(map[uint32]message)}
}

// read takes the next bytes of the connection.
func (f *frames) read(b []byte) {
	for len(b) > 0 {
		n := 0
		switch {
		case f.skip > 0:
			n = min(f.skip, len(b))
			f.skip -= n
		case f.padded:
			n = 1
			f.padded = false
			f.padding = min(int(b[0]), f.data)
			f.data -= f.padding
			f.endData()
		case f.data > 0:
			n = min(f.data, len(b))
			f.data -= n
			f.take(b[:n])
			f.endData()
		default:
			n = copy(f.header[f.got:], b)
			if f.got += n; f.got == frameHeaderBytes {
				f.got = 0
				f.begin()
			}
		}
		b = b[n:]
	}
}

// begin begins a frame.
func (f *frames) begin() {
	length := f.header.length()
	if f.header.kind() != frameData {
		f.skip = length
		switch f.header.kind() {
		case frameHeaders:
			f.calls++
		case frameRSTStream:
			f.forget(f.header.stream())
		}
		return
	}
	f.data, f.padding, f.padded = length, 0, f.header.flags()&flagPadded != 0 && length > 0
	if f.padded {
		f.data--
	}
	if len(f.parts) > 0 {
		f.message = f.parts[f.header.stream()]
	}
	f.endData()
}

// take follows the messages in a part of a DATA frame.
func (f *frames) take(b []byte) {
	m := &f.message
	for len(b) > 0 {
		if m.got < messagePrefixBytes {
			n := copy(m.prefix[m.got:], b)
			m.got += n
			b = b[n:]
			if m.got < messagePrefixBytes {
				return
			}
			m.left = int64(binary.BigEndian.Uint32(m.prefix[1:]))
			if m.left > int64(len(b)+f.data) {
				m.transfer = f.begins(f.header.stream(), m.left)
			}
		}
		n := min(m.left, int64(len(b)))
		m.left -= n
		b = b[n:]
		if m.left == 0 {
			if m.transfer != nil {
				m.transfer.arrive()
			}
			*m = message{}
		}
	}
}

// endData ends a DATA frame of which nothing is left but padding.
func (f *frames) endData() {
	if f.data > 0 || f.padded {
		return
	}
	f.skip = f.padding
	stream := f.header.stream()
	if f.message.got > 0 {
		f.parts[stream] = f.message
		f.message = message{}
	} else if len(f.parts) > 0 {
		delete(f.parts, stream)
	}
	if f.header.flags()&flagEndStream != 0 {
		f.forget(stream)
	}
}

// forget ends the message that has come in part on a stream, for the rest will not come.
func (f *frames) forget(stream uint32) {
	m, ok := f.parts[stream]
	if ok && m.transfer != nil {
		m.transfer.End()
	}
	delete(f.parts, stream)
}
