package inflight

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// While the limiter is full, a message counts as stalled if its transfer takes longer than stallTimeout plus the
	// time that its size would need at minBytesPerSecond.
	stallTimeout      = 10 * time.Second
	minBytesPerSecond = 1 << 20
	// stallCheckInterval is how often a full Limiter checks for stalled messages.
	stallCheckInterval = time.Second
)

// Limiter limits the total size of messages in flight. A message that exceeds the limit by itself is admitted when
// nothing else is in flight. It is safe for concurrent use.
type Limiter struct {
	maxBytes  int64
	idleBytes int64 // up to this many bytes in flight, a message of any size is admitted
	bytes     atomic.Int64
	waiting   atomic.Int64 // messages waiting for capacity
	arrived   atomic.Int64 // messages that are fully received but not yet admitted
	lastCheck atomic.Int64 // time of the last stall check, in Unix nanoseconds

	mu        sync.Mutex
	released  chan struct{} // closed and replaced when bytes are released while a message is waiting
	transfers map[*Transfer]struct{}
	shares    []*Limiter

	// These are nil unless the Limiter is a share.
	parent *Limiter
	turn   chan struct{} // held by the caller that is next to acquire
}

// NewLimiter returns a Limiter with nothing in flight.
func NewLimiter(maxBytes int64) *Limiter {
	return &Limiter{maxBytes: maxBytes, released: make(chan struct{}), transfers: make(map[*Transfer]struct{})}
}

// NewSoftLimiter returns a Limiter that admits a message of any size until the limit is reached, and so exceeds the
// limit by at most one message. It is for messages that can be much larger than the limit, which a busy Limiter would
// never admit.
func NewSoftLimiter(maxBytes int64) *Limiter {
	l := NewLimiter(maxBytes)
	l.idleBytes = maxBytes - 1
	return l
}

// Bytes returns the number of bytes in flight.
func (l *Limiter) Bytes() int64 { return l.bytes.Load() }

// MaxBytes returns the limit.
func (l *Limiter) MaxBytes() int64 { return l.maxBytes }

// Full reports whether the limit is reached or messages are already waiting for capacity.
func (l *Limiter) Full() bool {
	if l.bytes.Load() < l.maxBytes && l.waiting.Load() == 0 {
		return false
	}
	l.checkStalled()
	return true
}

// UnderPressure reports whether more than half of the limit is in use, or a message is waiting for capacity.
func (l *Limiter) UnderPressure() bool { return l.bytes.Load() > l.maxBytes/2 || l.waiting.Load() > 0 }

// Admit acquires n bytes for a fully received request without waiting, and reports whether it succeeded. It always
// succeeds if the request was already counted while it was being received. ctx must be the RPC's context, which
// identifies the connection. The caller must Release the bytes.
func (l *Limiter) Admit(ctx context.Context, n int) bool {
	if l.arrived.Load() > 0 && l.claim(connOf(ctx), int64(n)) {
		return true
	}
	return l.acquireOrCheckStalled(int64(n))
}

// Acquire blocks until it has acquired n bytes, or returns ctx's error. The caller must Release the bytes.
func (l *Limiter) Acquire(ctx context.Context, n int) error {
	if l.acquire(int64(n), ctx.Done(), nil) {
		return nil
	}
	return ctx.Err()
}

// Release returns n bytes that Admit or Acquire acquired.
func (l *Limiter) Release(n int) { l.release(int64(n)) }

func (l *Limiter) acquireOrCheckStalled(n int64) bool {
	if l.tryAcquire(n) {
		return true
	}
	l.checkStalled()
	return false
}

// acquire blocks until it has acquired n bytes. It returns false if one of the channels is closed first.
func (l *Limiter) acquire(n int64, ended, closed <-chan struct{}) bool {
	if l.turn != nil {
		select {
		case l.turn <- struct{}{}:
			defer func() { <-l.turn }()
		case <-ended:
			return false
		case <-closed:
			return false
		}
	}
	return l.tryAcquire(n) || l.wait(n, ended, closed)
}

func (l *Limiter) tryAcquire(n int64) bool {
	return (l.parent == nil || !l.parent.Full()) && l.tryAcquireUpTo(n, l.maxBytes, l.idleBytes)
}

// tryAcquireUpTo acquires n bytes if the total stays within limit, or if at most idle bytes are in flight.
func (l *Limiter) tryAcquireUpTo(n, limit, idle int64) bool {
	for {
		used := l.bytes.Load()
		if used > idle && used+n > limit {
			return false
		}
		if !l.bytes.CompareAndSwap(used, used+n) {
			continue
		}
		if l.parent != nil && !l.parent.tryAcquireUpTo(n, l.parent.maxBytes, min(used, idle)) {
			l.bytes.Add(-n)
			l.parent.checkStalled()
			return false
		}
		return true
	}
}

func (l *Limiter) release(n int64) {
	if l.parent != nil {
		l.parent.release(n)
	}
	l.bytes.Add(-n)
	if n == 0 || l.waiting.Load() == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.released)
	l.released = make(chan struct{})
}

// wait blocks until it has acquired n bytes. It returns false if one of the channels is closed first.
func (l *Limiter) wait(n int64, ended, closed <-chan struct{}) bool {
	l.waiting.Add(1)
	defer l.waiting.Add(-1)
	ticker := time.NewTicker(stallCheckInterval)
	defer ticker.Stop()
	for {
		l.mu.Lock()
		released := l.released
		l.mu.Unlock()
		if l.tryAcquire(n) {
			return true
		}
		select {
		case <-released:
		case <-ticker.C:
			l.checkStalled()
		case <-ended:
			return false
		case <-closed:
			return false
		}
	}
}

// checkStalled closes connections that have spent too long on one message. It also stops counting messages that arrived
// but were never admitted because their RPCs had already failed. It is called only while the limiter is full.
func (l *Limiter) checkStalled() {
	now := time.Now()
	last := l.lastCheck.Load()
	if now.UnixNano()-last < int64(stallCheckInterval) || !l.lastCheck.CompareAndSwap(last, now.UnixNano()) {
		return
	}
	var unclaimed []*Transfer
	var stalled []func()
	l.mu.Lock()
	for t := range l.transfers {
		switch age := now.Sub(t.since); {
		case t.arrived && age > stallCheckInterval:
			unclaimed = append(unclaimed, t)
		case t.counted && !t.arrived && age > stallTimeout+time.Duration(t.bytes)*time.Second/minBytesPerSecond && t.onStall != nil:
			stalled = append(stalled, t.onStall)
		}
	}
	for _, share := range l.shares {
		stalled = append(stalled, share.checkStalled)
	}
	l.mu.Unlock()
	for _, t := range unclaimed {
		t.End()
	}
	for _, evict := range stalled {
		evict()
	}
}
