package harness

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"
)

// StoreSpeed describes how fast the store behind a [Proxy] appears to be. The zero value adds no delay.
type StoreSpeed struct {
	// FirstByte delays every response.
	FirstByte time.Duration
	// BytesPerSecond limits the bandwidth of each connection in each direction. Zero means no limit.
	BytesPerSecond float64
	// SlowEvery and SlowDelay add a slow tail: one in SlowEvery responses is delayed by SlowDelay in addition. The slow
	// responses are not chosen at random, so that even a short run gets its exact share.
	SlowEvery int64
	SlowDelay time.Duration
}

// InstantStore returns the speed of a store that responds as fast as the S3 server and the proxy can.
func InstantStore() StoreSpeed { return StoreSpeed{} }

// DistantStore returns the typical speed of Amazon S3 for a client in the same region.
func DistantStore() StoreSpeed {
	return StoreSpeed{FirstByte: 40 * time.Millisecond, BytesPerSecond: 90e6}
}

// SetSpeed sets the speed of the requests that arrive from now on.
func (p *Proxy) SetSpeed(s StoreSpeed) { p.speed.Store(&s) }

// Downloads counts the GET requests for objects and the bytes of their response bodies.
type Downloads struct{ Gets, Bytes int64 }

// Since returns the downloads that happened after an earlier count.
func (d Downloads) Since(earlier Downloads) Downloads {
	return Downloads{d.Gets - earlier.Gets, d.Bytes - earlier.Bytes}
}

// Downloads returns the downloads so far. A canceled request counts with the bytes that the proxy had sent.
func (p *Proxy) Downloads() Downloads { return Downloads{p.gets.Load(), p.downloadedBytes.Load()} }

// forward passes a request to the S3 server at the configured speed.
func (p *Proxy) forward(w http.ResponseWriter, r *http.Request) {
	speed, ctx := p.speed.Load(), r.Context()
	if operation(r) == http.MethodGet {
		p.gets.Add(1)
		pace := pacer{bytesPerSecond: speed.BytesPerSecond}
		w = &pacedResponse{ResponseWriter: w, beforeWrite: func(n int) error {
			if err := pace.await(ctx, n); err != nil {
				return err
			}
			p.downloadedBytes.Add(int64(n))
			return nil
		}}
	}
	if speed.BytesPerSecond > 0 && r.ContentLength != 0 {
		pace := pacer{bytesPerSecond: speed.BytesPerSecond}
		body := &pacedBody{ReadCloser: r.Body, afterRead: func(n int) error { return pace.await(ctx, n) }}
		r = r.WithContext(ctx) // A handler must not modify its request.
		r.Body = body
	}
	delay := speed.FirstByte
	if speed.SlowEvery > 0 && p.forwarded.Add(1)%speed.SlowEvery == 0 {
		delay += speed.SlowDelay
	}
	if delay > 0 && !wait(ctx, nil, delay) {
		panic(http.ErrAbortHandler)
	}
	p.backend.ServeHTTP(w, r)
}

// maxPacerCredit limits how far a transfer may catch up after a pause. Some credit is necessary because timers fire late
// on a busy machine. Unlimited credit would let a reader that has paused exceed the bandwidth for a long time.
const maxPacerCredit = 20 * time.Millisecond

// pacer limits the bandwidth of one transfer.
type pacer struct {
	bytesPerSecond float64   // zero means no limit
	due            time.Time // when the bytes so far have been transferred; zero before the first byte
}

// await blocks until n more bytes have been transferred.
func (p *pacer) await(ctx context.Context, n int) error {
	if p.bytesPerSecond == 0 {
		return nil
	}
	now := time.Now()
	if earliest := now.Add(-maxPacerCredit); p.due.IsZero() {
		p.due = now
	} else if p.due.Before(earliest) {
		p.due = earliest
	}
	p.due = p.due.Add(time.Duration(float64(n) / p.bytesPerSecond * float64(time.Second)))
	// The timers of an idle Go process cannot wait for less than a millisecond, so shorter waits are added up.
	if left := p.due.Sub(now); left >= time.Millisecond && !wait(ctx, nil, left) {
		return ctx.Err()
	}
	return nil
}

// pacedResponse calls beforeWrite with the size of each part of a response body.
type pacedResponse struct {
	http.ResponseWriter
	beforeWrite func(n int) error
}

// Write implements http.ResponseWriter.
func (p *pacedResponse) Write(b []byte) (int, error) {
	if err := p.beforeWrite(len(b)); err != nil {
		return 0, err
	}
	return p.ResponseWriter.Write(b)
}

// Unwrap returns the underlying writer for http.ResponseController.
func (p *pacedResponse) Unwrap() http.ResponseWriter { return p.ResponseWriter }

// pacedBody calls afterRead with the size of each part of a request body.
type pacedBody struct {
	io.ReadCloser
	afterRead func(n int) error
}

// Read implements io.Reader.
func (p *pacedBody) Read(b []byte) (int, error) {
	n, err := p.ReadCloser.Read(b)
	if err := p.afterRead(n); err != nil {
		return 0, err
	}
	return n, err
}

// copyBufferBytes is the size of the buffers through which the proxy and the relays copy. They share the cores with the
// cluster, and large buffers keep their system calls and timers few.
const copyBufferBytes = 256 << 10

// bufferPool implements httputil.BufferPool.
type bufferPool struct{ pool sync.Pool }

var copyBuffers bufferPool

// Get returns a buffer of copyBufferBytes.
func (p *bufferPool) Get() []byte {
	if b, ok := p.pool.Get().(*[copyBufferBytes]byte); ok {
		return b[:]
	}
	return make([]byte, copyBufferBytes)
}

// Put releases a buffer that Get returned, or a prefix of it.
func (p *bufferPool) Put(b []byte) { p.pool.Put((*[copyBufferBytes]byte)(b[:copyBufferBytes])) }
