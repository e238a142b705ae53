package inflight

import (
	"encoding/binary"
	"sync"
)

// HTTP/2 framing (RFC 9113). A client sends a preface and then a sequence of frames. Each frame header holds the
// payload length (3 bytes), the type, the flags and the stream id (4 bytes).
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

// messagePrefixBytes is the size of the prefix of a gRPC message: a compression flag and a 4-byte length.
const messagePrefixBytes = 5

// frameHeader is the header of an HTTP/2 frame.
type frameHeader [frameHeaderBytes]byte

func (h *frameHeader) length() int    { return int(binary.BigEndian.Uint32(h[:]) >> 8) }
func (h *frameHeader) kind() byte     { return h[3] }
func (h *frameHeader) flags() byte    { return h[4] }
func (h *frameHeader) stream() uint32 { return binary.BigEndian.Uint32(h[5:]) &^ (1 << 31) }

// frameParser parses a client's byte stream just far enough to learn each message's length when its first bytes arrive.
// Input that is not valid HTTP/2 is harmless, because gRPC closes the connection. Only forget may be called
// concurrently with other methods.
type frameParser struct {
	// onMessage is called for each message that extends beyond its first frame.
	onMessage func(stream uint32, bytes int64) *Transfer
	// rpcs counts the RPCs that have started.
	rpcs int64
	// lastOpened is the newest stream. Stream ids only increase, so repeated headers do not open a stream again.
	lastOpened uint32

	skip        int // bytes to skip
	header      frameHeader
	headerBytes int // header bytes received so far

	// The DATA frame that is being read.
	padded  bool // the pad length byte has not been read yet
	data    int  // remaining bytes, excluding padding
	padding int
	message message

	mu sync.Mutex
	// open has the streams on which the client may still send, each with its incomplete message.
	// Frames that are in flight when the server resets a stream must not start a message, because nothing would end it.
	open map[uint32]message
}

// message tracks how much of a gRPC message has been received.
type message struct {
	prefix      [messagePrefixBytes]byte
	prefixBytes int   // prefix bytes received so far
	remaining   int64 // remaining bytes after the prefix
	transfer    *Transfer
}

func newFrameParser(onMessage func(uint32, int64) *Transfer) *frameParser {
	return &frameParser{onMessage: onMessage, skip: prefaceBytes, open: make(map[uint32]message)}
}

// read parses the next bytes of the connection.
func (f *frameParser) read(b []byte) {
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
			f.saveData()
		case f.data > 0:
			n = min(f.data, len(b))
			f.data -= n
			f.readData(b[:n])
			f.saveData()
		default:
			n = copy(f.header[f.headerBytes:], b)
			if f.headerBytes += n; f.headerBytes == frameHeaderBytes {
				f.headerBytes = 0
				f.startFrame()
			}
		}
		b = b[n:]
	}
}

// startFrame handles a complete frame header.
func (f *frameParser) startFrame() {
	length, stream := f.header.length(), f.header.stream()
	isOpenData := false
	switch f.header.kind() {
	case frameHeaders:
		f.rpcs++
		if stream > f.lastOpened && f.header.flags()&flagEndStream == 0 {
			f.lastOpened = stream
			f.mu.Lock()
			f.open[stream] = message{}
			f.mu.Unlock()
		}
	case frameRSTStream:
		f.forget(stream)
	case frameData:
		f.mu.Lock()
		f.message, isOpenData = f.open[stream]
		f.mu.Unlock()
	}
	if !isOpenData {
		f.skip = length
		return
	}
	f.data, f.padding, f.padded = length, 0, f.header.flags()&flagPadded != 0 && length > 0
	if f.padded {
		f.data--
	}
	if length == 0 {
		f.saveData()
	}
}

// readData tracks the messages in part of a DATA frame's payload.
func (f *frameParser) readData(b []byte) {
	m := &f.message
	for len(b) > 0 {
		if m.prefixBytes < messagePrefixBytes {
			n := copy(m.prefix[m.prefixBytes:], b)
			m.prefixBytes += n
			b = b[n:]
			if m.prefixBytes < messagePrefixBytes {
				return
			}
			m.remaining = int64(binary.BigEndian.Uint32(m.prefix[1:]))
			if m.remaining > int64(len(b)+f.data) {
				m.transfer = f.onMessage(f.header.stream(), m.remaining)
			}
		}
		n := min(m.remaining, int64(len(b)))
		m.remaining -= n
		b = b[n:]
		if m.remaining == 0 {
			if m.transfer != nil {
				m.transfer.markArrived()
			}
			*m = message{}
		}
	}
}

// saveData records the progress of the current DATA frame, so that a reset finds its message even if the client stalls
// within the frame. It finishes the frame if nothing but padding remains.
func (f *frameParser) saveData() {
	isComplete := f.data == 0 && !f.padded
	if isComplete {
		f.skip = f.padding
	}
	stream := f.header.stream()
	f.mu.Lock()
	_, isOpen := f.open[stream] // The server may have reset the stream during this frame.
	if isOpen = isOpen && (!isComplete || f.header.flags()&flagEndStream == 0); isOpen {
		f.open[stream] = f.message
	} else {
		delete(f.open, stream)
	}
	f.mu.Unlock()
	if !isOpen {
		f.message.abandon()
	}
}

// forget closes a stream that the client or the server has reset.
func (f *frameParser) forget(stream uint32) {
	f.mu.Lock()
	m := f.open[stream]
	delete(f.open, stream)
	f.mu.Unlock()
	m.abandon()
}

// abandon stops counting a message whose rest will not arrive.
func (m *message) abandon() {
	if m.transfer != nil {
		m.transfer.End()
	}
}
