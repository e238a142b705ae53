package inflight

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"
)

// Listener gives a gRPC server connections whose requests count from their first bytes on, and whose answers until they
// are read. The connections must carry HTTP/2, with any TLS below them, and the server's windows must not grow by
// themselves (grpc.InitialWindowSize). The server's tap must call Accepted.
type Listener struct {
	net.Listener

	Requests, Answers *Limiter
	// MaxMessageBytes is the length of the longest message; gRPC refuses a longer one.
	MaxMessageBytes int
	// A message that waits for room holds its stream's window, of WindowBytes. Beyond MaxWaitingBytes of these, the connection that holds
	// most is closed, unless it has only a few. 0 is no bound.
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
	c.frames, c.windows = newFrames(c.begins), newWindows(inner, c.resets)
	return c, nil
}

// conn is a connection of a Listener.
type conn struct {
	net.Conn

	listener *Listener
	frames   *frames // only Read uses it, which gRPC calls from one goroutine
	windows  *windows
	refusals refusals

	mu     sync.Mutex // no wait begins while closed is being closed
	waits  sync.WaitGroup
	closed chan struct{}
}

// addr is a client's address, by which a call finds its connection.
type addr struct {
	net.Addr

	conn *conn
}

// Conn returns the connection below the Listener that a call came on, nil if it came on another listener.
func Conn(ctx context.Context) net.Conn {
	if c := connOf(ctx); c != nil {
		return c.Conn
	}
	return nil
}

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return addr{Addr: c.Conn.RemoteAddr(), conn: c} }

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	wait, size := c.refusals.pace(c.frames.calls, len(b))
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
func (c *conn) Write(b []byte) (int, error) { return c.windows.write(b) }

// begins is called with each message that comes in more than one frame. If there is no room for it, it waits.
func (c *conn) begins(stream uint32, bytes int64) *Transfer {
	if bytes > int64(c.listener.MaxMessageBytes) {
		return nil
	}
	l := c.listener.Requests
	t := l.begin(&Transfer{conn: c, stalled: c.stalled, stream: stream, bytes: bytes})
	if l.acquire(bytes) {
		return t.count()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if isClosed(c.closed) {
		return t
	}
	all := c.listener
	held := min(bytes, all.WindowBytes)
	if greediest := all.waiters.add(c, held, all.MaxWaitingBytes, spared*all.WindowBytes); greediest != nil {
		greediest.end("it has most of the requests that wait for room, and the node holds no more of these")
	}
	c.windows.hold(stream)
	c.waits.Go(func() {
		if l.wait(bytes, t.ended, c.closed) {
			t.count()
		}
		all.waiters.remove(c, held)
		c.windows.release(stream)
	})
	return t
}

// resets is called with each stream that the server gives up. Its client need not send more.
func (c *conn) resets(stream uint32) { c.listener.Requests.endStream(c, stream) }

func (c *conn) stalled() {
	c.end("it took too long over one request or answer while there was no room for others", "patience", patience)
}

// end ends the connection, for others need the room. gRPC closes it when it finds it ended.
func (c *conn) end(why string, attrs ...any) {
	c.listener.Logger.Warn("a connection was closed: "+why, append([]any{"from", c.Conn.RemoteAddr().String()}, attrs...)...)
	_ = c.Conn.Close()
}

// Close implements net.Conn.
func (c *conn) Close() error {
	err := c.Conn.Close()
	c.mu.Lock()
	if !isClosed(c.closed) {
		close(c.closed)
	}
	c.mu.Unlock()
	c.listener.Requests.endOf(c)
	c.listener.Answers.endOf(c)
	c.waits.Wait()
	return err
}
