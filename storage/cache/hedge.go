package cache

import (
	"context"
	"errors"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// lateFactor is how many times longer than usual a request may take to reach its next block before it is late.
	lateFactor = 3
	// minHedgeDelay keeps the scheduling delays of a busy node from looking like a slow object store.
	minHedgeDelay = 50 * time.Millisecond
	// requestsPerHedge is how many requests must succeed for each hedge, and maxSavedHedges is how many hedges can be
	// saved up. If the store fails, throttles or slows down as a whole, hedges add at most 10% to its load.
	requestsPerHedge = 10
	maxSavedHedges   = 8
	// minTransferBytes is the size from which the duration of a download says something about the bandwidth.
	minTransferBytes = 1 << 20
)

var errNotHedged = errors.New("the request was not hedged")

// hedger learns how fast the object store usually is, and keeps the budget for hedges.
type hedger struct {
	latency     typical // seconds until a response begins
	byteSeconds typical // seconds for each byte after that
	credit      int     // successful requests that have not paid for a hedge yet
}

// typical is a moving average that limits the influence of outliers, so that the slow tail does not hide itself.
type typical float64

func (t *typical) add(sample float64) {
	if *t == 0 {
		*t = typical(sample)
		return
	}
	*t += (min(typical(sample), 2**t) - *t) / 8
}

// hedgeDelay returns how long a request may take to deliver n bytes before it is late.
func (h *hedger) hedgeDelay(n int64) time.Duration {
	usual := float64(h.latency) + float64(n)*float64(h.byteSeconds)
	return max(time.Duration(lateFactor*usual*float64(time.Second)), minHedgeDelay)
}

// observe learns from a request whose first attempt has succeeded.
func (c *Cache) observe(r *request, a *attempt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := &c.hedger
	h.credit = min(h.credit+1, maxSavedHedges*requestsPerHedge)
	h.latency.add(a.opened.Sub(r.started).Seconds())
	if a.bytes >= minTransferBytes {
		h.byteSeconds.add(time.Since(a.opened).Seconds() / float64(a.bytes))
	}
}

// hedge waits until a request is late, and then downloads its remaining blocks a second time. That covers both a
// response that does not begin and one that trickles. If the download succeeds, hedge calls won.
func (c *Cache) hedge(ctx context.Context, r *request, won func()) error {
	for {
		second, wait := c.startHedge(ctx, r)
		if second == nil {
			if pause.For(ctx, wait) != nil {
				return errNotHedged
			}
			continue
		}
		c.metrics.hedges.Inc()
		err := second.download(ctx)
		if err == nil {
			c.metrics.hedgesWon.Inc()
			won()
		}
		c.mu.Lock()
		c.bytes -= c.cfg.BlockBytes
		c.wakeLocked()
		c.mu.Unlock()
		return err
	}
}

// startHedge returns the second attempt of a request, or how long to wait before asking again.
func (c *Cache) startHedge(ctx context.Context, r *request) (*attempt, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hedgeDelay := c.hedger.hedgeDelay(int64(r.delivered+1) * c.cfg.BlockBytes)
	if wait := hedgeDelay - time.Since(r.started); wait > 0 {
		return nil, wait
	}
	if ctx.Err() != nil || r.delivered == len(r.blocks) || c.hedger.credit < requestsPerHedge ||
		c.neededBytesLocked()+c.cfg.BlockBytes > c.cfg.CapacityBytes {
		return nil, hedgeDelay
	}
	c.hedger.credit -= requestsPerHedge
	c.reserveLocked(c.cfg.BlockBytes) // each attempt fills a buffer of its own
	r.hedged = true
	return &attempt{cache: c, request: r, next: r.delivered}, 0
}

func (c *Cache) isHedged(r *request) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return r.hedged
}
