package inflight

import (
	"context"

	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// ErrResponseLimit means that there is no capacity for a response.
var ErrResponseLimit = reason.Sentinel(reason.TooManyInflightBytes, "unread responses on this node have reached the --max-inflight-bytes limit")

// Response tracks the memory reserved for an RPC's response, or for the next response of a stream. Only the RPC's
// goroutine may use it.
type Response struct {
	// OnStall closes the connection of a client that does not read the response while others wait for capacity. It is
	// preset for the connections of a Listener, and may be nil.
	OnStall func()

	limiter  *Limiter
	conn     *conn // nil if the server has no Listener
	reserved int64
	lease    *buffers.Lease // nil unless the records are in pooled buffers
}

type responseKey struct{}

// WithResponse creates a Response and returns it with a context that carries it, for use by Reserve and TryReserve.
func (l *Limiter) WithResponse(ctx context.Context) (context.Context, *Response) {
	r := &Response{limiter: l, conn: connOf(ctx)}
	if r.conn != nil {
		r.OnStall = r.conn.evictStalled
	}
	return context.WithValue(ctx, responseKey{}, r), r
}

// WithPooledResponse is like WithResponse, but the Response also owns the buffers into which its records are read. The
// records are valid only until End or ReleaseReservation, so the caller must write the response itself instead of using Send.
func (l *Limiter) WithPooledResponse(ctx context.Context) (context.Context, *Response) {
	ctx, r := l.WithResponse(ctx)
	r.lease = new(buffers.Lease)
	return ctx, r
}

// Lease returns the buffers of the response, or nil if ctx has no pooled response.
func Lease(ctx context.Context) *buffers.Lease {
	if r, ok := ctx.Value(responseKey{}).(*Response); ok {
		return r.lease
	}
	return nil
}

// WithoutResponse returns a context in which Reserve and TryReserve do nothing. A request that reads on several
// goroutines uses it, and accounts for its memory itself.
func WithoutResponse(ctx context.Context) context.Context {
	return context.WithValue(ctx, responseKey{}, nil)
}

// Reserve blocks until n bytes are reserved for the response. Call it before reading the records. It does nothing if
// ctx has no Response or already has n bytes reserved. It returns ErrResponseLimit if ctx is done or the connection
// closes first.
func Reserve(ctx context.Context, n int) error {
	r, ok := ctx.Value(responseKey{}).(*Response)
	if !ok || r.reserved >= int64(n) {
		return nil
	}
	more := int64(n) - r.reserved
	var closed <-chan struct{}
	if r.conn != nil {
		closed = r.conn.closed
	}
	if !r.limiter.acquire(more, ctx.Done(), closed) {
		return ErrResponseLimit
	}
	r.reserved = int64(n)
	return nil
}

// TryReserve is like Reserve but does not wait. It reports whether the request now has n bytes reserved. A reservation
// does not grow while other requests wait for their first reservation. Under pressure, many requests therefore get
// small responses, instead of a few getting large ones.
func TryReserve(ctx context.Context, n int) bool {
	r, ok := ctx.Value(responseKey{}).(*Response)
	if !ok || r.reserved >= int64(n) {
		return true
	}
	if r.reserved > 0 && r.limiter.waiting.Load() > 0 || !r.limiter.tryAcquire(int64(n)-r.reserved) {
		return false
	}
	r.reserved = int64(n)
	return true
}

// Resize changes the reservation to n bytes once the size of the response is known. It does not wait, and reports whether
// there was enough capacity. If not, nothing remains reserved.
func Resize(ctx context.Context, n int) bool {
	r, ok := ctx.Value(responseKey{}).(*Response)
	if !ok {
		return true
	}
	r.Shrink(n)
	if more := int64(n) - r.reserved; more > 0 && !r.limiter.growResponse(more) {
		// An idle limiter accepts any size, but the response's own reservation keeps it from being idle.
		if r.Shrink(0); !r.limiter.tryAcquire(int64(n)) {
			return false
		}
	}
	r.reserved = int64(n)
	return true
}

// ReleaseReservation releases the bytes that Reserve and TryReserve have reserved, and the pooled buffers.
func ReleaseReservation(ctx context.Context) {
	if r, ok := ctx.Value(responseKey{}).(*Response); ok {
		r.End()
	}
}

// Send converts the reservation into a Transfer of the response's actual size, and releases the remainder. The response
// must be encoded into a buffer from the Transfer, because the Transfer ends when gRPC has written the response and
// frees that buffer.
func (r *Response) Send(bytes int) (*Transfer, error) {
	n := int64(bytes)
	if n > r.reserved && !r.limiter.growResponse(n-r.reserved) {
		r.End()
		return nil, ErrResponseLimit
	}
	r.reserved = max(r.reserved-n, 0)
	r.End()
	return r.limiter.register(&Transfer{conn: r.conn, onStall: r.OnStall, bytes: n}).markCounted(), nil
}

// Shrink releases the part of the reservation beyond n bytes. A caller that writes the response itself uses Shrink
// instead of Send, and calls End after the write.
func (r *Response) Shrink(n int) {
	if excess := r.reserved - int64(n); excess > 0 {
		r.limiter.release(excess)
		r.reserved = int64(n)
	}
}

// End releases the reservation and the pooled buffers. It is idempotent.
func (r *Response) End() {
	r.lease.Truncate(0)
	r.limiter.release(r.reserved)
	r.reserved = 0
}
