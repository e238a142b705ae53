// Package bucket provides an in-memory object store with fault injection. Requests can be slow, fail with 503 before or
// after they take effect, be throttled or denied, or take effect after the caller has timed out. A gateway can also
// respond with a page of its own, or truncate a response.
package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// Behavior configures the store's latency and faults. Each fault is a fraction of all requests, from 0 to 1.
type Behavior struct {
	// Latency is the minimum duration of a request. Each request takes up to twice as long.
	Latency time.Duration
	// Reject is the fraction of requests that fail with 503 and have no effect.
	Reject float64
	// FailAfter is the fraction of requests that take effect and then fail with 503.
	FailAfter float64
	// Hang is the fraction of requests that block until the caller's context is done. A write or deletion that hangs
	// still takes effect, HangDelay after the caller has returned.
	Hang      float64
	HangDelay time.Duration
	// Throttle is the fraction of requests that are throttled and have no effect.
	Throttle float64
	// LatePut is the fraction of PUT requests that fail with a gateway timeout, and take effect LatePutDelay later.
	LatePut      float64
	LatePutDelay time.Duration
	// Page is the fraction of requests that get a gateway's page with the status 200, 302, 403, 404 or 502.
	Page float64
	// Truncate is the fraction of reads whose response is truncated.
	Truncate float64
	// DenyDeletes denies all deletions.
	DenyDeletes bool
	// Only, if set, restricts the faults to the requests of one node, except for those of a gateway. See Bucket.For.
	Only string
}

// Bucket implements object.Bucket. It is safe for concurrent use.
type Bucket struct {
	*store
	node string
}

// store is the state that all nodes share.
type store struct {
	inner *object.Memory

	mu       sync.Mutex
	rand     *rand.Rand // guarded by mu
	behavior Behavior   // guarded by mu
	// uploadJitter is the longest extra time that the upload of a segment object takes.
	uploadJitter time.Duration // guarded by mu
	// reset is closed to end the hanging requests.
	reset chan struct{} // guarded by mu
	// pending holds a channel for each hanging or delayed request, which is closed when the request has ended.
	pending []chan struct{} // guarded by mu
}

var _ object.Bucket = (*Bucket)(nil)

// New returns an empty store.
func New(seed uint64, behavior Behavior) *Bucket {
	return &Bucket{store: &store{inner: object.NewMemory(), rand: rand.New(rand.NewPCG(seed, 3)), behavior: behavior, reset: make(chan struct{})}}
}

// For returns the same store as a node sees it.
func (b *Bucket) For(node string) *Bucket { return &Bucket{store: b.store, node: node} }

// Set changes the behavior for subsequent requests.
func (b *Bucket) Set(behavior Behavior) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.behavior = behavior
}

// DelayUploads makes each later upload of a segment object take a random extra time up to limit, whatever the Behavior is.
func (b *Bucket) DelayUploads(limit time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.uploadJitter = limit
}

func (b *Bucket) uploadDelay(name string) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.uploadJitter == 0 || !strings.HasSuffix(name, segment.NameSuffix) {
		return 0
	}
	return time.Duration(b.rand.Int64N(int64(b.uploadJitter)))
}

// Names returns the object names that end in suffix, sorted. It is not subject to faults.
func (b *Bucket) Names(ctx context.Context, suffix string) (names []string, err error) {
	err = object.Walk(ctx, b.inner, "", func(a object.Attributes) error {
		if strings.HasSuffix(a.Name, suffix) {
			names = append(names, a.Name)
		}
		return nil
	})
	return names, err
}

// Sizes returns the size of each object in bytes, by name. It is not subject to faults.
func (b *Bucket) Sizes(ctx context.Context) (map[string]int64, error) {
	sizes := make(map[string]int64)
	return sizes, object.Walk(ctx, b.inner, "", func(a object.Attributes) error {
		sizes[a.Name] = a.SizeBytes
		return nil
	})
}

// Has reports whether an object exists. It is not subject to faults.
func (b *Bucket) Has(ctx context.Context, name string) bool {
	_, err := b.inner.Head(ctx, name)
	return err == nil
}

// Direct returns the store without its latency and its faults.
func (b *Bucket) Direct() object.Getter { return b.inner }

// Remove deletes an object directly, to simulate its loss. It is not subject to faults.
func (b *Bucket) Remove(ctx context.Context, name string) error { return b.inner.Delete(ctx, name) }

// FlipBit flips one bit of an object. The value of random selects the bit. FlipBit is not subject to faults.
func (b *Bucket) FlipBit(ctx context.Context, name string, random uint64) error {
	r, err := b.inner.Get(ctx, name, 0, -1)
	if err != nil {
		return err
	}
	data, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close(), b.inner.Delete(ctx, name)); err != nil {
		return err
	}
	data[random%uint64(len(data))] ^= 1 << (random >> 32 % 8)
	return b.inner.Put(ctx, name, bytes.NewReader(data), int64(len(data)))
}

// Footer reads the footer of a segment object. It is not subject to faults.
func (b *Bucket) Footer(ctx context.Context, name string) (*metav1.ObjectFooter, error) {
	a, err := b.inner.Head(ctx, name)
	if err != nil {
		return nil, err
	}
	return segment.ReadFooter(ctx, object.RangeReader{Getter: b.inner}, name, a.SizeBytes)
}

// Settle fails the hanging requests, as a reset of their connections would, and waits for delayed requests to take effect.
func (b *Bucket) Settle() {
	b.mu.Lock()
	close(b.reset)
	pending := b.pending
	b.reset, b.pending = make(chan struct{}), nil
	b.mu.Unlock()
	for _, done := range pending {
		<-done
	}
}

// addPending registers a request that Settle must wait for.
func (b *Bucket) addPending() (reset <-chan struct{}, done chan<- struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	ch := make(chan struct{})
	b.pending = append(b.pending, ch)
	return b.reset, ch
}

// method distinguishes the requests that faults treat differently.
type method int

const (
	methodRead method = iota
	methodPut
	methodDelete
)

type outcome int

const (
	succeed outcome = iota
	reject
	failAfter
	hang
	throttle
	deny
	landLate
)

var (
	errServiceUnavailable = fmt.Errorf("503 service unavailable: %w", object.ErrUnavailable)
	errGatewayTimeout     = fmt.Errorf("504 gateway timeout: %w", object.ErrUnavailable)
)

// chooseOutcome returns a random outcome for a request, the request's latency, and how long its effect is delayed if it
// hangs or lands late.
func (b *Bucket) chooseOutcome(m method) (outcome, time.Duration, time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	behavior := b.behavior
	wait := behavior.Latency
	if wait > 0 {
		wait += time.Duration(b.rand.Int64N(int64(wait)))
	}
	switch x := b.rand.Float64(); {
	case behavior.Only != "" && behavior.Only != b.node:
	case x < behavior.Reject:
		return reject, wait, 0
	case x < behavior.Reject+behavior.FailAfter:
		return failAfter, wait, 0
	case x < behavior.Reject+behavior.FailAfter+behavior.Hang:
		return hang, wait, behavior.HangDelay
	case x < behavior.Reject+behavior.FailAfter+behavior.Hang+behavior.Throttle:
		return throttle, wait, 0
	case m == methodPut && 1-x <= behavior.LatePut:
		return landLate, wait, behavior.LatePutDelay
	case m == methodDelete && behavior.DenyDeletes:
		return deny, wait, 0
	}
	return succeed, wait, 0
}

// do runs a request. If the request is a mutation and hangs, it still takes effect later.
func (b *Bucket) do(ctx context.Context, m method, call func(context.Context) error) error {
	result, latency, delay := b.chooseOutcome(m)
	takeEffectLater := func(done chan<- struct{}) {
		defer close(done)
		if m != methodRead {
			<-time.After(delay)
			_ = call(context.WithoutCancel(ctx))
		}
	}
	if result == hang {
		reset, done := b.addPending()
		select {
		case <-ctx.Done():
		case <-reset:
		}
		go takeEffectLater(done) // joined by Settle
		return errors.Join(ctx.Err(), object.ErrUnavailable)
	}
	if err := pause.For(ctx, latency); err != nil {
		return errors.Join(err, object.ErrUnavailable)
	}
	switch result {
	case reject:
		return errServiceUnavailable
	case throttle:
		return object.ErrThrottled
	case deny:
		return object.ErrDenied
	case landLate:
		_, done := b.addPending()
		go takeEffectLater(done) // joined by Settle
		return errGatewayTimeout
	case failAfter:
		_ = call(ctx)
		return errServiceUnavailable
	default:
		return call(ctx)
	}
}

// Put implements object.Bucket.
func (b *Bucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	if _, err := body.Seek(0, io.SeekStart); err != nil {
		return err
	}
	data, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	if delay := b.uploadDelay(name); delay > 0 && pause.For(ctx, delay) != nil {
		return errors.Join(ctx.Err(), object.ErrUnavailable)
	}
	return b.do(ctx, methodPut, func(ctx context.Context) error {
		return b.target(methodPut).Put(ctx, name, bytes.NewReader(data), sizeBytes)
	})
}

// Get implements object.Bucket.
func (b *Bucket) Get(ctx context.Context, name string, offset, length int64) (rc io.ReadCloser, err error) {
	err = b.do(ctx, methodRead, func(ctx context.Context) error {
		rc, err = b.target(methodRead).Get(ctx, name, offset, length)
		return err
	})
	if err != nil {
		return nil, err
	}
	return rc, nil
}

// Head implements object.Bucket.
func (b *Bucket) Head(ctx context.Context, name string) (a object.Attributes, err error) {
	err = b.do(ctx, methodRead, func(ctx context.Context) error {
		a, err = b.target(methodRead).Head(ctx, name)
		return err
	})
	return a, err
}

// List implements object.Bucket.
func (b *Bucket) List(ctx context.Context, prefix, token string) (page []object.Attributes, next string, err error) {
	err = b.do(ctx, methodRead, func(ctx context.Context) error {
		page, next, err = b.target(methodRead).List(ctx, prefix, token)
		return err
	})
	return page, next, err
}

// Delete implements object.Bucket.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	return b.do(ctx, methodDelete, func(ctx context.Context) error { return b.target(methodDelete).Delete(ctx, name) })
}
