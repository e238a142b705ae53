package inflight

import (
	"context"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

// Transfer is a message that is being received from a client or sent to one. It is counted until it ends or its
// connection closes.
type Transfer struct {
	limiter *Limiter
	conn    *conn  // nil if the server has no Listener
	onStall func() // closes the connection if the transfer stalls; may be nil
	bytes   int64
	ended   chan struct{}

	// Guarded by the limiter's mutex.
	counted bool      // its bytes have been acquired
	arrived bool      // its last byte has been received
	since   time.Time // when counted or arrived was last set
}

var _ mem.BufferPool = (*Transfer)(nil)

// connOf returns the connection of an RPC, or nil if the RPC did not arrive through a Listener.
func connOf(ctx context.Context) *conn {
	if p, ok := peer.FromContext(ctx); ok {
		if a, ok := p.Addr.(addr); ok {
			return a.conn
		}
	}
	return nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Begin acquires n bytes for a request that the caller receives itself, without waiting. It returns nil if there is no
// capacity. If the transfer takes too long while the limiter is full, onStall is called, possibly more than once.
func (l *Limiter) Begin(n int, onStall func()) *Transfer {
	if l.Full() || !l.acquireOrCheckStalled(int64(n)) {
		return nil
	}
	return l.register(&Transfer{onStall: onStall, bytes: int64(n)}).markCounted()
}

// Track is like Begin, but exceeds the limit if it has to. It is for a message that must be sent, and that takes the
// place of a request that was counted.
func (l *Limiter) Track(n int, onStall func()) *Transfer {
	for counted := l; counted != nil; counted = counted.parent {
		counted.bytes.Add(int64(n))
	}
	return l.register(&Transfer{onStall: onStall, bytes: int64(n)}).markCounted()
}

// register starts tracking a transfer. If its connection is already closed, the transfer ends immediately.
func (l *Limiter) register(t *Transfer) *Transfer {
	t.limiter, t.ended = l, make(chan struct{})
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.conn != nil && isClosed(t.conn.closed) {
		close(t.ended)
		return t
	}
	l.transfers[t] = struct{}{}
	return t
}

// markCounted records that the transfer's bytes have been acquired. If the transfer has already ended, it releases them.
func (t *Transfer) markCounted() *Transfer {
	l := t.limiter
	l.mu.Lock()
	_, active := l.transfers[t]
	if active {
		t.counted, t.since = true, time.Now()
	}
	l.mu.Unlock()
	if !active {
		l.release(t.bytes)
	}
	return t
}

// markArrived records that the last byte has been received. The message stays counted until its RPC admits it. A
// message that fits into the stream's window can arrive while it is still waiting for capacity. In that case the
// transfer ends immediately.
func (t *Transfer) markArrived() {
	l := t.limiter
	l.mu.Lock()
	_, active := l.transfers[t]
	counted := active && t.counted
	if counted {
		t.arrived, t.since = true, time.Now()
		l.arrived.Add(1)
	}
	l.mu.Unlock()
	if !counted {
		t.End()
	}
}

// claim hands the bytes of a fully received message over to its RPC. It matches the message by connection and size.
func (l *Limiter) claim(c *conn, bytes int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for t := range l.transfers {
		if t.arrived && t.conn == c && t.bytes == bytes {
			l.forgetLocked(t)
			return true
		}
	}
	return false
}

// forgetLocked stops tracking a transfer, and returns the bytes that it had acquired.
func (l *Limiter) forgetLocked(t *Transfer) int64 {
	if _, active := l.transfers[t]; !active {
		return 0
	}
	delete(l.transfers, t)
	close(t.ended)
	if t.arrived {
		l.arrived.Add(-1)
	}
	if !t.counted {
		return 0
	}
	return t.bytes
}

// End stops counting the message. It is idempotent.
func (t *Transfer) End() {
	l := t.limiter
	l.mu.Lock()
	bytes := l.forgetLocked(t)
	l.mu.Unlock()
	l.release(bytes)
}

// Bytes returns the length of the message.
func (t *Transfer) Bytes() int { return int(t.bytes) }

// Get implements mem.BufferPool.
func (t *Transfer) Get(length int) *[]byte { return buffers.Get(length) }

// Put implements mem.BufferPool. It ends the transfer.
func (t *Transfer) Put(buf *[]byte) {
	t.End()
	buffers.Put(buf)
}

// endConn ends the transfers of a closed connection.
func (l *Limiter) endConn(c *conn) {
	var bytes int64
	l.mu.Lock()
	for t := range l.transfers {
		if t.conn == c {
			bytes += l.forgetLocked(t)
		}
	}
	l.mu.Unlock()
	l.release(bytes)
}
