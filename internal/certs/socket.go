package certs

import (
	"cmp"
	"io"
	"net"
	"sync"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

const (
	// maxCorkedBytes is how much is written with one system call at most.
	maxCorkedBytes = 256 << 10
	// recordOverhead is about the header and the tag of a TLS record.
	recordOverhead = 32
)

// socket is the connection below TLS. It gathers the records of one write: crypto/tls makes a system call for each 16 KiB.
type socket struct {
	net.Conn

	peeked []byte // only the reader uses it

	writeMu sync.Mutex // one write at a time

	corkMu sync.Mutex // a read may write too: an alert, or a new key
	corked *[]byte    // nil outside of a write
	broken error      // of a write; records are missing behind it
}

// peek returns the first byte, which Read returns again.
func (s *socket) peek() (byte, error) {
	s.peeked = make([]byte, 1)
	_, err := io.ReadFull(s.Conn, s.peeked)
	return s.peeked[0], err
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (int, error) {
	if len(s.peeked) == 0 {
		return s.Conn.Read(b)
	}
	n := copy(b, s.peeked)
	s.peeked = s.peeked[n:]
	return n, nil
}

// gather writes through the TLS that is on top of the socket.
func (s *socket) gather(encrypt io.Writer, b *net.Buffers) (int64, error) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.cork(*b)
	n, err := b.WriteTo(encrypt)
	if err = cmp.Or(err, s.uncork()); err != nil {
		return 0, err
	}
	return n, nil
}

// cork holds back the records of these buffers until uncork.
func (s *socket) cork(plain net.Buffers) {
	n := 0
	for _, b := range plain {
		n += len(b) + recordOverhead
	}
	s.corkMu.Lock()
	defer s.corkMu.Unlock()
	s.corked = buffers.Get(min(n, maxCorkedBytes))
	*s.corked = (*s.corked)[:0]
}

func (s *socket) uncork() error {
	s.corkMu.Lock()
	defer s.corkMu.Unlock()
	s.sendLocked(nil)
	buffers.Put(s.corked)
	s.corked = nil
	return s.broken
}

// Write implements net.Conn.
func (s *socket) Write(b []byte) (int, error) {
	s.corkMu.Lock()
	defer s.corkMu.Unlock()
	if s.corked != nil && len(*s.corked)+len(b) <= cap(*s.corked) {
		*s.corked = append(*s.corked, b...)
	} else {
		s.sendLocked(b)
	}
	if s.broken != nil {
		return 0, s.broken
	}
	return len(b), nil
}

// sendLocked sends the records that were held back, and b.
func (s *socket) sendLocked(b []byte) {
	parts := net.Buffers{b}
	if s.corked != nil {
		parts, *s.corked = net.Buffers{*s.corked, b}, (*s.corked)[:0]
	}
	if s.broken == nil {
		_, s.broken = buffers.Write(s.Conn, &parts)
	}
}

// Gather lets handshake put TLS on a connection, and returns the result with one system call for the records of a write.
func Gather(raw net.Conn, handshake func(net.Conn) (net.Conn, error)) (net.Conn, error) {
	s := &socket{Conn: raw}
	c, err := handshake(s)
	if err != nil {
		return nil, err
	}
	return gathering{c, s}, nil
}

type gathering struct {
	net.Conn

	socket *socket
}

// Write implements net.Conn.
func (g gathering) Write(b []byte) (int, error) {
	n, err := g.socket.gather(g.Conn, &net.Buffers{b})
	return int(n), err
}

// Close implements net.Conn. It sends no close_notify, which would wait for a write that hangs.
func (g gathering) Close() error { return g.socket.Close() }
