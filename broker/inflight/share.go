package inflight

// Share returns a Limiter for work of low priority, whose bytes also count toward l. It takes at most maxBytes of l,
// and up to twice that for messages that turn out to be larger than their reservations.
//
// Callers wait for a share in the order of their arrival, and after all callers that wait for l. They do not make l
// Full by waiting, so they cannot cause other work to be rejected. A share notices within stallCheckInterval that the
// other users of l have released memory.
func (l *Limiter) Share(maxBytes int64) *Limiter {
	s := NewLimiter(maxBytes)
	s.parent, s.turn = l, make(chan struct{}, 1)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shares = append(l.shares, s)
	return s
}

// TryGrow acquires n more bytes of a share for a caller that has a reservation, and reports whether it succeeded. It
// does not wait, because callers that hold some memory while they wait for more could block each other. The caller must
// Release the bytes.
func (l *Limiter) TryGrow(n int) bool { return l.tryAcquireUpTo(int64(n), 2*l.maxBytes, 0) }

// growResponse acquires n more bytes for a response that exceeds its reservation. A share that is within its limit
// accepts one response of any size that its parent accepts, because a large record could otherwise never be sent.
func (l *Limiter) growResponse(n int64) bool {
	if l.parent != nil && (l.TryGrow(int(n)) || l.tryAcquireUpTo(n, l.maxBytes, l.maxBytes)) {
		return true
	}
	return l.acquireOrCheckStalled(n)
}
