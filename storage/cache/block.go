package cache

import (
	"container/list"
	"time"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

type blockKey struct {
	object string
	number int64
}

// block is an aligned part of an object. A block exists while it has data, is being fetched, or is pinned or claimed.
// Cache.mu guards all fields, but the data of a pinned block may be read without it.
type block struct {
	key    blockKey
	pins   int // reads that are waiting for the block or copying it
	claims int

	loading  chan struct{} // closed when the fetch of the block ends; nil unless it is being fetched
	demanded bool          // the fetch was started for a read of this block
	err      error         // why the last fetch failed
	retryAt  time.Time     // no prefetch starts before this time, because the last fetch failed

	loaded     bool
	loadedAt   time.Time
	data       []byte  // shorter than BlockBytes if the object ends in this block
	pooled     *[]byte // the buffer that holds data, if it came from the pool
	prefetched bool    // no read has asked for the data yet
	awaited    bool    // Fetch was called for the block before it was loaded, and no read has counted that miss yet
	reused     bool    // the data was wanted again after a reader had finished with it
	forgotten  bool    // forgetIf has removed the block from Cache.blocks

	queue   *queue // nil unless the block is loaded and not pinned
	element *list.Element
}

// missing reports whether the block is neither loaded nor being fetched.
func (b *block) missing() bool { return !b.loaded && b.loading == nil }

// queue holds evictable blocks, with the most recently added one at the front.
type queue struct {
	blocks list.List
	bytes  int64
}

func (q *queue) oldest() *block { return q.blocks.Back().Value.(*block) }

// moveTo moves the block to the front of q, or out of its queue if q is nil.
func (b *block) moveTo(q *queue) {
	if b.queue == q {
		return
	}
	if b.queue != nil {
		b.queue.blocks.Remove(b.element)
		b.queue.bytes -= int64(len(b.data))
	}
	b.queue, b.element = q, nil
	if q != nil {
		b.element = q.blocks.PushFront(b)
		q.bytes += int64(len(b.data))
	}
}

// blockLocked returns a block, and creates it if necessary. The caller must pin, claim or fetch it.
func (c *Cache) blockLocked(key blockKey) *block {
	b := c.blocks[key]
	if b == nil {
		b = &block{key: key}
		c.blocks[key] = b
	}
	if b.queue == &c.consumed && !b.prefetched {
		b.reused = true
	}
	return b
}

// settleLocked moves a block to where it belongs after a change of its state.
func (c *Cache) settleLocked(b *block) {
	switch {
	case b.pins > 0:
		b.moveTo(nil)
	case !b.loaded:
		if b.loading == nil && b.claims == 0 && !b.forgotten {
			delete(c.blocks, b.key)
		}
	case b.forgotten, len(b.data) == 0 && b.claims == 0: // the capacity would not limit the number of empty blocks
		c.evictLocked(b)
	case b.claims > 0:
		b.moveTo(&c.claimed)
	case b.reused:
		b.moveTo(&c.reused)
		for c.reused.bytes > c.cfg.CapacityBytes/8 {
			oldest := c.reused.oldest()
			oldest.reused = false
			oldest.moveTo(&c.consumed)
		}
	default:
		b.moveTo(&c.consumed)
	}
}

// evictLocked drops the data of a loaded block that is not pinned.
func (c *Cache) evictLocked(b *block) {
	b.moveTo(nil)
	c.bytes -= int64(len(b.data))
	if b.prefetched {
		c.metrics.wastedBytes.Add(float64(len(b.data)))
	}
	if b.pooled != nil {
		buffers.Put(b.pooled)
	}
	b.loaded, b.data, b.pooled, b.prefetched, b.awaited, b.reused = false, nil, nil, false, false, false
	c.settleLocked(b)
}

// neededBytesLocked returns the size of the blocks that are in flight, pinned or claimed.
func (c *Cache) neededBytesLocked() int64 { return c.bytes - c.consumed.bytes - c.reused.bytes }

// canReserveLocked reports whether evictions can make room for n bytes.
func (c *Cache) canReserveLocked(n int64) bool {
	return c.neededBytesLocked()-c.claimed.bytes+n <= c.cfg.CapacityBytes
}

// reserveLocked evicts blocks until n more bytes fit, and reserves them. canReserveLocked must be true.
func (c *Cache) reserveLocked(n int64) {
	c.bytes += n
	for _, q := range []*queue{&c.consumed, &c.reused, &c.claimed} {
		for c.bytes > c.cfg.CapacityBytes && q.blocks.Len() > 0 {
			c.evictLocked(q.oldest())
		}
	}
}

// wakeLocked wakes the reads that are waiting for memory.
func (c *Cache) wakeLocked() {
	if c.freed != nil {
		close(c.freed)
		c.freed = nil
	}
}
