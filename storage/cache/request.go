package cache

import (
	"bytes"
	"context"
	"io"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

const (
	// requestTimeout limits the duration of a request, because a request continues even if the reader that started it
	// is canceled.
	requestTimeout = 2 * time.Minute
	// prefetchBackoff is how long a block is not prefetched after its request has failed.
	prefetchBackoff = time.Second
)

// request fetches consecutive blocks of an object.
type request struct {
	blocks  []*block
	started time.Time
	// Cache.mu guards the fields below.
	delivered int  // number of blocks that are complete
	hedged    bool // a second attempt has started
}

// startLocked reserves memory for n missing blocks and starts their request. It uses ctx only to attach the request to
// the caller's trace.
func (c *Cache) startLocked(ctx context.Context, object string, first, n int64) {
	r := &request{blocks: make([]*block, n), started: time.Now()}
	for i := range r.blocks {
		b := c.blockLocked(blockKey{object, first + int64(i)})
		b.loading, b.demanded, b.prefetched = make(chan struct{}), b.pins > 0, b.pins == 0
		r.blocks[i] = b
	}
	c.reserveLocked(n * c.cfg.BlockBytes)
	c.requests++
	ctx = trace.ContextWithSpanContext(c.ctx, trace.SpanContextFromContext(ctx)) //nolint:contextcheck // a request serves all waiters and outlives the first
	c.wg.Go(func() { c.finish(r, c.run(ctx, r)) })
}

// run performs a request, and hedges it if it is late. The first attempt to succeed cancels the other.
func (c *Cache) run(ctx context.Context, r *request) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	hedgeErr := make(chan error, 1)
	c.wg.Go(func() { hedgeErr <- c.hedge(ctx, r, cancel) })
	first := &attempt{cache: c, request: r}
	err := first.download(ctx)
	if err == nil || !c.isHedged(r) {
		cancel()
	}
	if <-hedgeErr == nil {
		return nil
	}
	if err == nil {
		c.observe(r, first)
	}
	return err
}

// finish fails the blocks that a request has not delivered. Errors are not cached.
func (c *Cache) finish(r *request, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests--
	for _, b := range r.blocks[r.delivered:] {
		b.err, b.retryAt = err, time.Now().Add(prefetchBackoff)
		c.endLoadingLocked(b)
	}
}

// deliver offers the data of block i of a request, and reports whether the block took it. It does not if another
// attempt was faster. pooled is the buffer that holds the data, or nil.
func (c *Cache) deliver(r *request, i int, data []byte, pooled *[]byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i < r.delivered {
		return false
	}
	r.delivered++
	b := r.blocks[i]
	b.loaded, b.data, b.pooled, b.retryAt = true, data, pooled, time.Time{}
	b.loadedAt = time.Now()
	c.bytes += int64(len(data))
	if b.prefetched {
		c.metrics.prefetchBytes.Add(float64(len(data)))
	}
	c.endLoadingLocked(b)
	return true
}

func (c *Cache) endLoadingLocked(b *block) {
	c.bytes -= c.cfg.BlockBytes
	close(b.loading)
	b.loading = nil
	c.settleLocked(b)
	c.wakeLocked()
}

// attempt downloads the blocks of a request, and delivers each one as soon as it is complete.
type attempt struct {
	cache   *Cache
	request *request
	next    int       // index of the block that is being filled
	buf     *[]byte   // the buffer for that block, or nil
	filled  int       // bytes in buf
	opened  time.Time // when the response began
	bytes   int64     // received in total
}

func (a *attempt) download(ctx context.Context) error {
	c, blocks := a.cache, a.request.blocks
	defer func() {
		if a.buf != nil {
			buffers.Put(a.buf)
		}
	}()
	from := blocks[a.next].key
	if err := c.source.Stream(ctx, from.object, from.number*c.cfg.BlockBytes, int64(len(blocks)-a.next)*c.cfg.BlockBytes, a); err != nil {
		return err
	}
	for ; a.next < len(blocks); a.next, a.filled = a.next+1, 0 { // the object has ended
		var data []byte
		if a.filled > 0 {
			data = bytes.Clone((*a.buf)[:a.filled])
		}
		c.deliver(a.request, a.next, data, nil)
	}
	return nil
}

// ReadFrom implements io.ReaderFrom. It reads directly into the buffers of the blocks.
func (a *attempt) ReadFrom(body io.Reader) (int64, error) {
	if a.opened.IsZero() {
		a.opened = time.Now()
	}
	before := a.bytes
	for a.next < len(a.request.blocks) {
		if a.buf == nil {
			a.buf = buffers.Get(int(a.cache.cfg.BlockBytes))
		}
		n, err := body.Read((*a.buf)[a.filled:])
		a.filled, a.bytes = a.filled+n, a.bytes+int64(n)
		if a.filled == len(*a.buf) {
			if a.cache.deliver(a.request, a.next, *a.buf, a.buf) {
				a.buf = nil
			}
			a.next, a.filled = a.next+1, 0
		}
		if err == io.EOF { // a wrapped io.EOF means a broken connection
			break
		}
		if err != nil {
			return a.bytes - before, err
		}
	}
	return a.bytes - before, nil
}
