package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

// ErrClosed means that the cache is closed.
var ErrClosed = errors.New("cache is closed")

// Source downloads ranges of objects. It is implemented by object.Streamer. Implementations must be safe for concurrent
// use.
type Source interface {
	// Stream passes length bytes starting at offset to dst, or fewer if the object ends first. After a failed call of
	// dst.ReadFrom, it may make another call with the remaining bytes.
	Stream(ctx context.Context, name string, offset, length int64, dst io.ReaderFrom) error
}

// Range is a part of an object.
type Range struct {
	Object         string
	Offset, Length int64
}

// Cache is a read-through cache of object blocks. It is safe for concurrent use.
type Cache struct {
	source  Source
	cfg     Config
	metrics metrics

	ctx    context.Context //nolint:containedctx // requests outlive their readers; canceled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu       sync.Mutex
	closed   bool
	blocks   map[blockKey]*block
	bytes    int64         // size of the loaded blocks, plus the memory reserved for requests
	freed    chan struct{} // closed when blocks become evictable; nil if no read is waiting for memory
	requests int           // in flight
	hedger   hedger
	// The queues are listed in the order of eviction. A replay passes through claimed and consumed, so it does not
	// displace the blocks that are read repeatedly.
	consumed, reused, claimed queue
}

// New returns an empty cache over source.
func New(source Source, cfg Config) *Cache {
	c := &Cache{source: source, cfg: cfg.withDefaults(), blocks: make(map[blockKey]*block)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.metrics = newMetrics(c)
	if c.cfg.MaxAge > 0 {
		c.wg.Go(c.runExpiry)
	}
	return c
}

// SizeBytes returns the memory used by blocks, including those in flight.
func (c *Cache) SizeBytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// RequestBytes returns the size that requests aim for.
func (c *Cache) RequestBytes() int64 { return c.cfg.RequestBytes }

// blocksOf returns the numbers of the first and the last block of a range that is not empty.
func (c *Cache) blocksOf(r Range) (first, last int64) {
	return r.Offset / c.cfg.BlockBytes, (r.Offset + r.Length - 1) / c.cfg.BlockBytes
}

type uncountedKey struct{}

// Uncounted returns a context whose reads count as neither hits nor misses.
func Uncounted(ctx context.Context) context.Context {
	return context.WithValue(ctx, uncountedKey{}, true)
}

// ReadRange returns length bytes of an object starting at offset, or fewer if the object ends first. The caller owns
// the result, unless ctx has a buffers.Lease. The call counts as a miss if it waits for the object store, and otherwise
// as a hit.
func (c *Cache) ReadRange(ctx context.Context, object string, offset, length int64) ([]byte, error) {
	if offset < 0 || length < 0 || offset+length < 0 {
		return nil, fmt.Errorf("object %s: invalid range of %d bytes at offset %d", object, length, offset)
	}
	var data []byte
	counted := ctx.Value(uncountedKey{}) != nil
	// A large read proceeds in parts, so that it fits into any cache.
	partBytes := max(c.cfg.CapacityBytes/2/c.cfg.BlockBytes, 1) * c.cfg.BlockBytes
	if length > partBytes-offset%c.cfg.BlockBytes { // a lease would hold the parts in addition to the result
		ctx = buffers.WithLease(ctx, nil)
	}
	for length > 0 {
		n := min(length, partBytes-offset%c.cfg.BlockBytes)
		part, err := c.readPart(ctx, Range{object, offset, n}, &counted)
		if err != nil {
			return nil, err
		}
		if data == nil {
			data = part
		} else {
			data = append(data, part...)
		}
		if int64(len(part)) < n {
			break
		}
		offset, length = offset+n, length-n
	}
	if !counted {
		c.metrics.hits.Inc()
	}
	return data, nil
}

// readPart copies a range out of its blocks. The copy lets the cache reuse its buffers, which is cheaper than zeroing
// new ones, and keeps a response from holding on to evicted blocks. readPart counts a miss only if *counted
// is false, and then sets it.
func (c *Cache) readPart(ctx context.Context, r Range, counted *bool) ([]byte, error) {
	for retried := false; ; {
		blocks, waits, err := c.pin(ctx, r)
		if err != nil {
			return nil, err
		}
		if (len(waits.events) > 0 || waits.awaited) && !*counted {
			*counted = true
			c.metrics.misses.Inc()
		}
		if err := waits.await(ctx); err != nil {
			c.unpin(blocks)
			return nil, err
		}
		if blocks == nil {
			continue // memory has been freed
		}
		parts, err := c.slices(blocks, r)
		data := buffers.LeaseOf(ctx).Join(parts)
		c.unpin(blocks)
		if err == nil || !waits.joined || retried {
			return data, err
		}
		retried = true // a prefetch must not decide the outcome of a read
	}
}

// waits lists what a read has to wait for.
type waits struct {
	events  []chan struct{}
	joined  bool // one of the blocks is being prefetched
	awaited bool // the client has already waited for one of the blocks
}

func (w waits) await(ctx context.Context) error {
	for _, event := range w.events {
		select {
		case <-event:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// pin protects the blocks of a range from eviction, and starts fetching the missing ones. If there is no memory for
// them, it returns no blocks and an event after which to try again. Reads cannot deadlock, because a read that waits
// for memory holds none.
func (c *Cache) pin(ctx context.Context, r Range) ([]*block, waits, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, waits{}, ErrClosed
	}
	first, last := c.blocksOf(r)
	blocks := make([]*block, 0, last-first+1)
	var w waits
	for n := first; n <= last; n++ {
		b := c.blockLocked(blockKey{r.Object, n})
		b.pins++
		c.settleLocked(b)
		w.joined = w.joined || b.loading != nil && !b.demanded
		blocks = append(blocks, b)
	}
	if !c.fetchLocked(ctx, blocks) {
		c.unpinLocked(blocks)
		if c.freed == nil {
			c.freed = make(chan struct{})
		}
		return nil, waits{events: []chan struct{}{c.freed}}, nil
	}
	for _, b := range blocks {
		w.awaited = w.awaited || b.awaited
		b.prefetched, b.awaited = false, false
		if b.loading != nil {
			w.events = append(w.events, b.loading)
		}
	}
	return blocks, w, nil
}

// slices returns the parts of pinned blocks that are in a range, or the error of a block that was not loaded.
func (c *Cache) slices(blocks []*block, r Range) ([][]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	parts := make([][]byte, 0, len(blocks))
	for _, b := range blocks {
		if !b.loaded {
			return nil, b.err
		}
		at, size := b.key.number*c.cfg.BlockBytes, int64(len(b.data))
		parts = append(parts, b.data[min(max(r.Offset-at, 0), size):min(r.Offset+r.Length-at, size)])
		if size < c.cfg.BlockBytes {
			break // the object ends here
		}
	}
	return parts, nil
}

func (c *Cache) unpin(blocks []*block) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unpinLocked(blocks)
	if len(blocks) > 0 {
		c.wakeLocked()
	}
}

func (c *Cache) unpinLocked(blocks []*block) {
	for _, b := range blocks {
		b.pins--
		c.settleLocked(b)
	}
}

// Forget evicts the blocks of an object, so that the next read goes to the object store. Use it when a block may have
// been corrupted in transit.
func (c *Cache) Forget(object string) {
	c.forgetIf(func(b *block) bool { return b.key.object == object })
}

// forgetIf evicts the loaded blocks that match. A pinned block is evicted when its reads have finished.
func (c *Cache) forgetIf(match func(*block) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, b := range c.blocks {
		switch {
		case !b.loaded || !match(b):
		case b.pins == 0:
			c.evictLocked(b) // The block keeps its claims, so that its readers can prefetch it again.
		default:
			delete(c.blocks, key)
			b.forgotten = true
			c.settleLocked(b)
		}
	}
}

// Close cancels the requests and waits for them. It is idempotent. Later reads return ErrClosed.
func (c *Cache) Close() error {
	c.mu.Lock()
	c.closed = true
	c.wakeLocked()
	c.mu.Unlock()
	c.cancel()
	c.wg.Wait()
	return nil
}
