package inflight

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Listener wraps a gRPC server's connections, so that a request is counted from its first bytes and a response until
// the client has read it. The connections must carry plaintext HTTP/2, so any TLS belongs in the wrapped listener. The
// server must use static windows (grpc.InitialWindowSize), and its tap handle must call MarkAccepted.
type Listener struct {
	net.Listener

	Requests, Responses *Limiter
	// MaxMessageBytes is the server's message size limit. Larger messages are not counted, because gRPC rejects them.
	MaxMessageBytes int
	// A message that waits for capacity still buffers up to WindowBytes, the size of its stream's window. If these
	// buffers exceed MaxWaitingBytes in total, the connection that buffers the most is closed, unless it buffers only a
	// few windows. A MaxWaitingBytes of 0 means no limit.
	WindowBytes, MaxWaitingBytes int64
	Logger                       *slog.Logger

	waiters waiters
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	inner, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: inner, listener: l, closed: make(chan struct{})}
	c.frames = newFrameParser(c.onMessage)
	c.updates = newWindowUpdateFilter(inner, c.frames.forget)
	return c, nil
}

// conn is a connection of a Listener.
type conn struct {
	net.Conn

	listener   *Listener
	frames     *frameParser // fed by Read, which gRPC calls from one goroutine
	updates    *windowUpdateFilter
	rejections rejectionThrottle

	mu     sync.Mutex // prevents a wait from starting concurrently with Close
	waits  sync.WaitGroup
	closed chan struct{}

	once    sync.Once // see OncePerConn
	onClose func()    // set within once
	cache   atomic.Value
}

// addr is a client's address. It lets an RPC find its connection through peer.FromContext.
type addr struct {
	net.Addr

	conn *conn
}

// Conn returns the underlying connection of an RPC, or nil if the RPC did not arrive through a Listener.
func Conn(ctx context.Context) net.Conn {
	if c := connOf(ctx); c != nil {
		return c.Conn
	}
	return nil
}

// OncePerConn calls open if it is the first call for the connection of an RPC, and the connection is still open. The
// function that open returns is called when the connection closes.
func OncePerConn(ctx context.Context, open func() (onClose func())) {
	if c := connOf(ctx); c != nil {
		c.once.Do(func() { c.onClose = open() })
	}
}

// Cache returns a value that the RPCs of one connection share, or nil if the RPC did not arrive through a Listener.
func Cache(ctx context.Context) *atomic.Value {
	if c := connOf(ctx); c != nil {
		return &c.cache
	}
	return nil
}

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return addr{Addr: c.Conn.RemoteAddr(), conn: c} }

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	wait, size := c.rejections.pace(c.frames.rpcs, len(b))
	if wait > 0 {
		select {
		case <-time.After(wait):
		case <-c.closed:
		}
	}
	n, err := c.Conn.Read(b[:size])
	c.frames.read(b[:n])
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) { return c.updates.write(b) }

// onMessage starts counting a message that spans several frames. If there is no capacity, it withholds the stream's
// window updates until capacity is available. It does not block.
func (c *conn) onMessage(stream uint32, bytes int64) *Transfer {
	if bytes > int64(c.listener.MaxMessageBytes) {
		return nil
	}
	l := c.listener.Requests
	t := l.register(&Transfer{conn: c, onStall: c.evictStalled, bytes: bytes})
	if l.acquireOrCheckStalled(bytes) {
		return t.markCounted()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if isClosed(c.closed) {
		return t
	}
	listener := c.listener
	held := min(bytes, listener.WindowBytes)
	if largest := listener.waiters.add(c, held, listener.MaxWaitingBytes, minEvictWindows*listener.WindowBytes); largest != nil {
		largest.evict("too many requests are waiting for memory, and this connection is the largest contributor")
	}
	c.updates.hold(stream)
	c.waits.Go(func() {
		if l.wait(bytes, t.ended, c.closed) {
			t.markCounted()
		}
		listener.waiters.remove(c, held)
		c.updates.release(stream)
	})
	return t
}

func (c *conn) evictStalled() {
	c.evict("a request or response stalled while other clients were waiting for memory", "patience", stallTimeout)
}

// evict closes the connection to free memory for other clients. gRPC calls Close when its next read fails.
func (c *conn) evict(cause string, attrs ...any) {
	c.listener.Logger.Warn("closed connection: "+cause, append([]any{"from", c.Conn.RemoteAddr().String()}, attrs...)...)
	_ = c.Conn.Close()
}

// Close implements net.Conn.
func (c *conn) Close() error {
	err := c.Conn.Close()
	c.mu.Lock()
	if !isClosed(c.closed) {
		close(c.closed)
		if c.once.Do(func() {}); c.onClose != nil {
			c.onClose()
		}
	}
	c.mu.Unlock()
	c.listener.Requests.endConn(c)
	c.listener.Responses.endConn(c)
	c.waits.Wait()
	return err
}
