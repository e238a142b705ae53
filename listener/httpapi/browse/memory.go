package browse

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/inflight"
)

const (
	// memoryDivisor gives all pages, tails and searches together a quarter of the node's memory for responses.
	memoryDivisor = 4
	// maxDecoders limits the reads that are decoded at a time. The decompressed size of a batch is not known in
	// advance, so it cannot be reserved. The limit also leaves CPU time for other clients.
	maxDecoders = 4
)

// slots is a semaphore that serves its callers in order.
type slots chan struct{}

func (s slots) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s slots) release() { <-s }

// Memory returns the browser's share of the node's limiter. The context of a request must carry an inflight.Response
// of it. Records that the browser returns remain reserved in that Response until the caller sends them.
func (b *Browser) Memory() *inflight.Limiter { return b.memory }

// capped limits a reservation to the share, so that a node with a very low limit still serves one request at a time.
func (b *Browser) capped(bytes int) int { return min(bytes, int(b.memory.MaxBytes())) }

// fetch reads the lane at offset, and counts the result until release is called.
//
// A read returns at least one whole batch, so it can exceed what was reserved for it. If there is no capacity for the
// excess, the result is dropped and read again in the node's only slot for such reads. Large batches are thus read one
// at a time, instead of exhausting the memory or failing every attempt.
func (l *lane) fetch(ctx context.Context, offset int64, s step) (f fetch.TopicRead, release func(), err error) {
	b, held := l.browser, 0
	if s.reserves {
		held = b.capped(s.readBytes)
		if err := b.memory.Acquire(ctx, held); err != nil {
			return f, nil, err
		}
	}
	release = func() { b.memory.Release(held) }
	if f, err = l.reader.Read(ctx, l.partition, offset, l.to, s.readBytes); err != nil {
		release()
		return f, nil, err
	}
	if excess := max(len(f.Batches)-s.readBytes, 0); excess == 0 || b.memory.TryGrow(excess) {
		held += excess
		return f, release, nil
	}
	f = fetch.TopicRead{}
	if err = b.oversized.acquire(ctx); err == nil {
		if f, err = l.reader.Read(ctx, l.partition, offset, l.to, s.readBytes); err == nil {
			return f, func() { b.oversized.release(); b.memory.Release(held) }, nil
		}
		b.oversized.release()
	}
	release()
	return fetch.TopicRead{}, nil, err
}
