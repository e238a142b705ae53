// Package lru provides a cache that is limited by the size of its values, and evicts the least recently used ones.
package lru

import (
	"math"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Cache is safe for concurrent use.
type Cache[K comparable, V any] struct {
	mu      sync.Mutex // guards the fields below
	entries *simplelru.LRU[K, entry[V]]
	bytes   int
}

type entry[V any] struct {
	value V
	bytes int
}

// New returns an empty cache.
func New[K comparable, V any]() *Cache[K, V] {
	c := &Cache[K, V]{}
	// NewLRU fails only if the number of entries is not positive.
	c.entries, _ = simplelru.NewLRU(math.MaxInt, func(_ K, e entry[V]) { c.bytes -= e.bytes })
	return c
}

// Get returns the value of a key, and makes it the most recently used one.
func (c *Cache[K, V]) Get(key K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.entries.Get(key)
	return e.value, ok
}

// Add stores a value of the given size, unless the key has one. It then evicts other values until the cache is within
// limitBytes. The new value stays even if it exceeds the limit by itself.
func (c *Cache[K, V]) Add(key K, value V, bytes, limitBytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries.Contains(key) {
		return
	}
	c.entries.Add(key, entry[V]{value, bytes})
	for c.bytes += bytes; c.bytes > limitBytes && c.entries.Len() > 1; {
		c.entries.RemoveOldest()
	}
}

// Remove evicts the value of a key, if it has one.
func (c *Cache[K, V]) Remove(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries.Remove(key)
}

// Bytes returns the total size of the values.
func (c *Cache[K, V]) Bytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}
