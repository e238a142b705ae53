package cache

import (
	"context"
	"iter"
	"time"
)

// maxRequests is the number of requests in flight at which prefetching pauses. The object store client keeps this many
// idle connections.
const maxRequests = 64

// maxFetchRequests is the number of requests in flight at which Fetch pauses too. One request of a client can name
// thousands of partitions in different objects.
const maxFetchRequests = 4 * maxRequests

// Claim declares the ranges that one reader expects to read. The zero value claims nothing. A Claim must not be copied
// once it is set, and its owner must eventually set it to no ranges.
type Claim struct{ blocks []*block }

// keys yields the blocks of some ranges, in order.
func (c *Cache) keys(ranges []Range) iter.Seq[blockKey] {
	return func(yield func(blockKey) bool) {
		for _, r := range ranges {
			if r.Length <= 0 {
				continue
			}
			for n, last := c.blocksOf(r); n <= last; n++ {
				if !yield(blockKey{r.Object, n}) {
					return
				}
			}
		}
	}
}

// SetClaim replaces the ranges of a claim. A block counts as consumed once no claim includes it.
func (c *Cache) SetClaim(claim *Claim, ranges []Range) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := claim.blocks
	claim.blocks = make([]*block, 0, len(old))
	for key := range c.keys(ranges) {
		b := c.blockLocked(key)
		b.claims++
		c.settleLocked(b)
		claim.blocks = append(claim.blocks, b)
	}
	for _, b := range old {
		b.claims--
		c.settleLocked(b)
	}
}

// State says whether a read would have to wait for the object store.
type State uint8

const (
	// Loaded means that all blocks are in memory.
	Loaded State = iota
	// Loading means that the blocks that are not in memory are in flight.
	Loading
	// Missing means that a read would have to start a request.
	Missing
)

// State returns the state of some ranges.
func (c *Cache) State(ranges []Range) State {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := Loaded
	for key := range c.keys(ranges) {
		switch b := c.blocks[key]; {
		case b == nil || b.missing():
			return Missing
		case !b.loaded:
			state = Loading
		}
	}
	return state
}

// PrefetchBytes returns the part of the capacity that prefetching may fill. The rest is left for reads that nobody
// predicted, and for blocks that are read repeatedly.
func (c *Cache) PrefetchBytes() int64 { return c.cfg.CapacityBytes / 4 * 3 }

// urgentBytes is a higher limit than PrefetchBytes, which slow readers can fill for a long time. It applies to the
// requests whose blocks will be consumed soon: those of a fast reader, and those that a read is waiting for.
func (c *Cache) urgentBytes() int64 { return c.cfg.CapacityBytes / 8 * 7 }

// Prefetch starts fetching the missing blocks of claimed ranges, in order, and returns without waiting. It stops at the
// first request for which there is no room. Postponing the request keeps it large, and never evicts a claimed block.
// ctx only attaches the requests to the caller's trace.
func (c *Cache) Prefetch(ctx context.Context, ranges []Range) {
	limit, total := c.PrefetchBytes(), int64(0)
	for _, r := range ranges {
		total += r.Length
	}
	if total >= c.cfg.RequestBytes {
		limit = c.urgentBytes()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for key := range c.keys(ranges) {
		b := c.blocks[key]
		if b == nil || !b.missing() {
			continue
		}
		if c.closed || c.requests >= maxRequests || now.Before(b.retryAt) {
			return
		}
		first, n := c.planLocked(key, now)
		if c.neededBytesLocked()+n*c.cfg.BlockBytes > limit {
			return
		}
		c.startLocked(ctx, key.object, first, n)
	}
}

// Fetch starts the requests that a read of claimed ranges would start, but does not wait for them. Unlike Prefetch, it
// may use the whole capacity. It skips a range whose last request has just failed, or for which there is no memory, and
// it starts nothing while maxFetchRequests are in flight. A client is already waiting for the ranges, so their read
// counts as a miss even if they arrive before it.
func (c *Cache) Fetch(ctx context.Context, ranges []Range) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for i := 0; i < len(ranges) && c.requests < maxFetchRequests; i++ {
		var blocks []*block
		for key := range c.keys(ranges[i : i+1]) {
			b := c.blocks[key]
			if b == nil || c.closed || now.Before(b.retryAt) {
				break
			}
			b.awaited = b.awaited || !b.loaded
			b.pins++ // making room for one block of the range must not evict another
			c.settleLocked(b)
			blocks = append(blocks, b)
		}
		c.fetchLocked(ctx, blocks)
		c.unpinLocked(blocks)
	}
}
