// Package buffers pools the byte buffers that hold records. Reuse avoids the cost of page faults and of zeroing new
// memory.
package buffers

import (
	"bytes"
	"math/bits"
	"sync"
	"sync/atomic"
)

const (
	// Buffers of up to 2^maxExponent bytes are pooled.
	maxExponent = 24
	// There are 2^stepBits size classes between two powers of two, so a buffer is at most 25% larger than requested.
	stepBits = 2
	minBytes = 64
)

// pools holds one pool per size class.
var pools [maxExponent << stepBits]sync.Pool

// class returns the pool and the capacity of a buffer for n bytes. The pool is nil if the buffer is too large to be
// pooled.
func class(n int) (pool *sync.Pool, size int) {
	if n > 1<<maxExponent {
		return nil, n
	}
	last := max(n, minBytes) - 1
	shift := bits.Len(uint(last)) - 1 - stepBits
	steps := last>>shift + 1
	return &pools[shift<<stepBits+steps], steps << shift
}

// Size returns the capacity of a buffer for n bytes.
func Size(n int) int {
	_, size := class(n)
	return size
}

// Get returns a buffer of length n. It is not zeroed, so the caller must overwrite every byte that it passes on.
func Get(n int) *[]byte {
	pool, size := class(n)
	if pool != nil {
		if b, ok := pool.Get().(*[]byte); ok {
			*b = (*b)[:n]
			return b
		}
	}
	return new(make([]byte, n, size))
}

// Put returns a buffer to its pool. The caller must not use any part of it afterwards.
func Put(b *[]byte) {
	if poisoning.Load() {
		for filled := copy(*b, "\xdb"); filled < len(*b); {
			filled += copy((*b)[filled:], (*b)[:filled])
		}
	}
	if pool, size := class(cap(*b)); pool != nil && size == cap(*b) {
		pool.Put(b)
	}
}

var poisoning atomic.Bool

// PoisonReleased makes Put overwrite each buffer, for the rest of the process. Tests call it, so that the use of a buffer
// after its release fails every time, and not only if another request has taken the buffer.
func PoisonReleased() { poisoning.Store(true) }

// Join concatenates parts into a new, unpooled buffer that the caller can retain. Unlike make, bytes.Join does not zero
// the memory first.
func Join(parts [][]byte) []byte { return bytes.Join(parts, nil) }
