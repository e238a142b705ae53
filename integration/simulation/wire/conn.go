package wire

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// windowBytes is how many bytes may be in flight in one direction before a write blocks.
const windowBytes = 256 << 10

// conn is one end of a connection.
type conn struct {
	n             *Network
	host, peer    string
	local, remote *net.TCPAddr
	in, out       *pipe
}

var _ net.Conn = (*conn)(nil)

func newPair(n *Network, from, to string, local, remote *net.TCPAddr) (near, far *conn) {
	forward, back := newPipe(n, from, to), newPipe(n, to, from)
	near = &conn{n: n, host: from, peer: to, local: local, remote: remote, in: back, out: forward}
	far = &conn{n: n, host: to, peer: from, local: remote, remote: local, in: forward, out: back}
	return near, far
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) { return c.in.read(b) }

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	n, err := c.out.write(b)
	if n > 0 {
		c.in.resetIfClosed(n)
	}
	return n, err
}

// Close implements net.Conn. The peer reads the bytes in flight, followed by EOF, unless it causes a reset; see
// resetIfClosed.
func (c *conn) Close() error {
	c.unregister()
	c.in.endRead(net.ErrClosed)
	c.out.endWrite(net.ErrClosed)
	return nil
}

// kill closes this end in both directions immediately, without notifying the peer.
func (c *conn) kill(err error) {
	c.unregister()
	c.in.endRead(err)
	c.out.breakWrite(err)
}

func (c *conn) unregister() {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	delete(c.n.conns, c)
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	c.in.setReadDeadline(t)
	c.out.setWriteDeadline(t)
	return nil
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error { c.in.setReadDeadline(t); return nil }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error { c.out.setWriteDeadline(t); return nil }

// segment holds the bytes of one write.
type segment struct {
	data []byte
	at   time.Time // earliest delivery time; a cut link delays delivery further
	// transmitted is set if the segment is a single packet whose delivery time includes its wait for the link.
	transmitted bool
}

// pipe is one direction of a connection.
type pipe struct {
	n        *Network
	from, to string

	mu            sync.Mutex
	changed       chan struct{} // closed and replaced on each change, if there are waiters
	waiters       int           // the number of blocked reads and writes
	queue         []segment
	queuedBytes   int
	lastArrival   time.Time // the arrival time of the newest segment
	writerClosed  bool      // the writer has closed; the reader gets EOF after the queue
	readerClosed  bool      // the reader has closed; writes are silently discarded
	resetAt       time.Time // see resetIfClosed
	readErr       error
	writeErr      error
	readDeadline  time.Time
	writeDeadline time.Time
}

func newPipe(n *Network, from, to string) *pipe {
	return &pipe{n: n, from: from, to: to, changed: make(chan struct{})}
}

func (p *pipe) wakeLocked() {
	if p.waiters == 0 {
		return
	}
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *pipe) update(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.wakeLocked()
}

func (p *pipe) setReadDeadline(t time.Time)  { p.update(func() { p.readDeadline = t }) }
func (p *pipe) setWriteDeadline(t time.Time) { p.update(func() { p.writeDeadline = t }) }

func (p *pipe) endRead(err error) {
	p.update(func() {
		if p.readErr == nil {
			p.readErr = err
		}
		p.queue, p.queuedBytes, p.readerClosed = nil, 0, true
	})
}

func (p *pipe) endWrite(err error) {
	p.update(func() {
		p.writerClosed = true
		p.writeErr = err
	})
}

// resetIfClosed is called when the reader has sent some bytes in the other direction. As in Linux, a closed socket
// resets the connection when they arrive, and discards the packets that still wait for the link.
func (p *pipe) resetIfClosed(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.writerClosed || len(p.queue) == 0 || !p.resetAt.IsZero() {
		return
	}
	if l, delay := p.n.link(p.to, p.from); !l.drops(bytes) {
		p.resetAt = p.n.transmit([2]string{p.to, p.from}, l, min(bytes, packetBytes)).Add(delay)
	}
}

// breakWrite makes further writes fail, without notifying the reader.
func (p *pipe) breakWrite(err error) { p.update(func() { p.writeErr = err }) }

// expired reports whether a deadline is set and has passed.
func expired(deadline time.Time) bool { return !deadline.IsZero() && !deadline.After(time.Now()) }

// await blocks until the pipe changes, wakeAt is reached or the deadline passes. Zero times are ignored. The caller
// must hold p.mu, which await releases while it waits.
func (p *pipe) await(wakeAt, deadline time.Time) {
	changed := p.changed
	if wakeAt.IsZero() || (!deadline.IsZero() && deadline.Before(wakeAt)) {
		wakeAt = deadline
	}
	p.waiters++
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		p.waiters--
	}()
	if wakeAt.IsZero() {
		<-changed
		return
	}
	timer := time.NewTimer(time.Until(wakeAt))
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	}
}

func (p *pipe) read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		if p.readErr != nil {
			return 0, p.readErr
		}
		if expired(p.readDeadline) {
			return 0, os.ErrDeadlineExceeded
		}
		wakeAt := time.Time{}
		if len(p.queue) > 0 || p.writerClosed {
			l, _ := p.n.link(p.from, p.to)
			at, bytes := p.lastArrival, 0
			if len(p.queue) > 0 {
				at, bytes = p.queue[0].at, len(p.queue[0].data)
			}
			switch {
			case l.drops(bytes): // wait until Set or Heal wakes the reader
			case at.After(time.Now()):
				wakeAt = at
			case len(p.queue) == 0:
				return 0, io.EOF
			case l.delaysPackets() && !p.queue[0].transmitted:
				if expired(p.resetAt) {
					p.readErr = syscall.ECONNRESET
				} else {
					p.transmitLocked(l)
				}
				continue
			default:
				return p.takeLocked(b), nil
			}
		}
		p.await(wakeAt, p.readDeadline)
	}
}

func (p *pipe) takeLocked(b []byte) int {
	s := &p.queue[0]
	n := copy(b, s.data)
	s.data = s.data[n:]
	if len(s.data) == 0 {
		p.queue = p.queue[1:]
	}
	p.queuedBytes -= n
	p.wakeLocked()
	return n
}

func (p *pipe) write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		if p.writeErr != nil {
			return 0, p.writeErr
		}
		if expired(p.writeDeadline) {
			return 0, os.ErrDeadlineExceeded
		}
		if p.queuedBytes < windowBytes {
			break
		}
		p.await(time.Time{}, p.writeDeadline)
	}
	if p.readerClosed {
		return len(b), nil
	}
	_, delay := p.n.link(p.from, p.to)
	at := time.Now().Add(delay)
	if at.Before(p.lastArrival) {
		at = p.lastArrival
	}
	p.lastArrival = at
	p.queue = append(p.queue, segment{data: append([]byte(nil), b...), at: at})
	p.queuedBytes += len(b)
	p.wakeLocked()
	return len(b), nil
}
