package buffers

import "context"

// Lease owns pooled buffers on behalf of one response. The code that fills or forwards such a buffer only borrows it, and
// must not keep a reference. The zero value is an empty lease. A Lease is not safe for concurrent use.
//
// A nil *Lease allocates ordinary memory, which the caller may keep.
type Lease struct{ held []*[]byte }

type leaseKey struct{}

// WithLease returns a context in which reads put their results into the buffers of l, which may be nil.
func WithLease(ctx context.Context, l *Lease) context.Context {
	if LeaseOf(ctx) == l {
		return ctx
	}
	return context.WithValue(ctx, leaseKey{}, l)
}

// LeaseOf returns the lease of a context, or nil.
func LeaseOf(ctx context.Context) *Lease {
	l, _ := ctx.Value(leaseKey{}).(*Lease)
	return l
}

// Get returns a buffer of n bytes. It may hold old data, so the caller must overwrite every byte that it passes on.
func (l *Lease) Get(n int) []byte {
	if l == nil {
		return make([]byte, n)
	}
	b := Get(n)
	l.held = append(l.held, b)
	return (*b)[:n:n]
}

// Join concatenates parts into one buffer.
func (l *Lease) Join(parts [][]byte) []byte {
	if l == nil {
		return Join(parts)
	}
	n := 0
	for _, part := range parts {
		n += len(part)
	}
	joined := l.Get(n)[:0]
	for _, part := range parts {
		joined = append(joined, part...)
	}
	return joined
}

// Len returns the number of buffers in the lease.
func (l *Lease) Len() int {
	if l == nil {
		return 0
	}
	return len(l.held)
}

// Truncate keeps the first n buffers, and returns the later ones to the pool.
func (l *Lease) Truncate(n int) {
	if n >= l.Len() {
		return
	}
	for _, b := range l.held[n:] {
		Put(b)
	}
	clear(l.held[n:])
	l.held = l.held[:n]
}
