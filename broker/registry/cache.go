package registry

import (
	"container/list"
	"sync"

	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
)

// The parsed schemas may use what the stored ones leave of sharedBytes, but at least minCachedBytes. A registry of
// ordinary size can thus cache all of its schemas, and a large one stays within the memory that the manual states.
const (
	sharedBytes    = 32 << 20
	minCachedBytes = 6 << 20
)

func cacheLimit(state *schemas.State) int {
	return int(max(sharedBytes-state.StoredBytes(), minCachedBytes))
}

// parsedCache holds the most recently used parsed schemas. The zero value is empty.
//
// An entry never becomes stale. A stored schema is immutable, and the versions that it refers to cannot be removed
// while it exists.
type parsedCache struct {
	mu      sync.Mutex
	entries map[*Schema]*list.Element
	order   list.List // of cachedSchema, the most recently used first
	bytes   int
}

type cachedSchema struct {
	stored *Schema
	parsed schema.Schema
	bytes  int
}

func (c *parsedCache) get(s *Schema) (schema.Schema, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.entries[s]
	if !ok {
		return nil, false
	}
	c.order.MoveToFront(e)
	return e.Value.(cachedSchema).parsed, true
}

// add keeps a schema even if it exceeds the limit by itself, because it would otherwise be parsed for every request.
func (c *parsedCache) add(s *Schema, parsed schema.Schema, limit int) {
	entry := cachedSchema{s, parsed, parsed.MemorySize()}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = make(map[*Schema]*list.Element)
	}
	if _, ok := c.entries[s]; ok {
		return
	}
	c.entries[s] = c.order.PushFront(entry)
	for c.bytes += entry.bytes; c.bytes > limit && c.order.Len() > 1; {
		evicted := c.order.Remove(c.order.Back()).(cachedSchema)
		delete(c.entries, evicted.stored)
		c.bytes -= evicted.bytes
	}
}

func (c *parsedCache) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}
