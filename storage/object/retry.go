package object

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// RetryConfig configures WithRetry. The zero value selects the defaults.
type RetryConfig struct {
	// Tries is the maximum number of attempts. The default is 6.
	Tries int
	// MinBackoff and MaxBackoff are the initial and the maximum backoff. The backoff doubles after each attempt, and
	// the actual wait is randomized. The defaults are 100 ms and 5 s.
	MinBackoff, MaxBackoff time.Duration
	// IdleTimeout aborts an attempt that has transferred no data for this long. There is no limit on the total
	// duration, because a large object can take a long time on a slow link. The default is 30 s.
	IdleTimeout time.Duration
	// Metrics counts failed attempts. It may be nil.
	Metrics *Metrics
}

func (c RetryConfig) withDefaults() RetryConfig {
	if c.Tries <= 0 {
		c.Tries = 6
	}
	if c.MinBackoff <= 0 {
		c.MinBackoff = 100 * time.Millisecond
	}
	if c.MaxBackoff <= 0 {
		c.MaxBackoff = 5 * time.Second
	}
	if c.IdleTimeout <= 0 {
		c.IdleTimeout = 30 * time.Second
	}
	return c
}

// WithRetry retries requests that fail with a transient error; see MayRetry.
func WithRetry(b Bucket, c RetryConfig) Bucket { return &retryingBucket{b, c.withDefaults()} }

// MayRetry reports whether err is transient, which means that the object store did not respond or is throttling
// requests. Other errors require an operator to fix the cause.
func MayRetry(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
}

type retryingBucket struct {
	Bucket
	cfg RetryConfig
}

// try calls fn until it succeeds or fails permanently, the attempts are used up, or ctx is done. fn must call progress
// whenever it transfers data.
func (r *retryingBucket) try(ctx context.Context, op string, fn func(ctx context.Context, attempt int, progress func()) error) error {
	backoff := pause.Backoff{Min: r.cfg.MinBackoff, Max: r.cfg.MaxBackoff}
	for attempt := 1; ; attempt++ {
		actx, progress, end := withIdleTimeout(withAttempt(ctx, attempt), r.cfg.IdleTimeout)
		err := idleError(actx, fn(actx, attempt, progress))
		end()
		if responded(err) {
			return err
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			// The caller canceled, for example during a leader transfer. This does not count as a failure of the store.
			return fmt.Errorf("%s, attempt %d: %w", op, attempt, err)
		}
		if attempt == r.cfg.Tries || !MayRetry(err) || ctx.Err() != nil {
			r.count(op, errorFailed)
			return fmt.Errorf("%s, attempt %d: %w", op, attempt, err)
		}
		delay := backoff.Next()
		if ctxErr := pause.For(ctx, rand.N(delay)+delay/4); ctxErr != nil {
			if errors.Is(ctxErr, context.DeadlineExceeded) {
				r.count(op, errorFailed)
			}
			return fmt.Errorf("%s: %w: %w", op, ctxErr, err)
		}
		r.count(op, errorRetry)
	}
}

func (r *retryingBucket) count(op, kind string) {
	if r.cfg.Metrics != nil {
		r.cfg.Metrics.countError(op, kind)
	}
}

// Put implements Bucket. An earlier attempt may have created the object even though its response was lost. A retry
// therefore treats an existing object of the same size as success, which is safe because segment object names are
// unique. A caller whose names are not unique must read the object back.
func (r *retryingBucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	return r.try(ctx, opPut, func(ctx context.Context, attempt int, progress func()) error {
		err := r.Bucket.Put(ctx, name, progressBody{body, progress}, sizeBytes)
		if attempt == 1 || !errors.Is(err, ErrExists) {
			return err
		}
		a, headErr := r.Bucket.Head(ctx, name)
		if errors.Is(headErr, ErrNotFound) {
			return fmt.Errorf("object %s: %w: it was reported both as existing and as missing", name, ErrUnavailable)
		}
		if headErr != nil {
			return headErr
		}
		if a.SizeBytes == sizeBytes {
			return nil
		}
		return err
	})
}

// Get implements Bucket. It never returns a partial range: if the connection breaks, it downloads the range again. A
// read to the end of the object is split into ranges.
func (r *retryingBucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if length >= 0 {
		buf, err := r.read(ctx, name, offset, length)
		if err != nil {
			return nil, err
		}
		return buf, nil
	}
	e := &chunkedReader{ctx: ctx, bucket: r, name: name, offset: offset}
	if err := e.next(); err != nil { // reports a missing object immediately
		return nil, err
	}
	return e, nil
}

// read returns a range of an object.
func (r *retryingBucket) read(ctx context.Context, name string, offset, length int64) (*download, error) {
	d := new(download)
	err := r.try(ctx, opGet, func(ctx context.Context, _ int, progress func()) error {
		rc, err := r.Bucket.Get(ctx, name, offset, length)
		if err != nil {
			return err
		}
		if err = errors.Join(d.fill(progressReader{rc, progress}), rc.Close()); err != nil && !MayRetry(err) {
			err = fmt.Errorf("object %s: %w: %w", name, ErrUnavailable, err)
		}
		return err
	})
	return d, err
}

// rangeBytes is the size of each request when an object is read to its end.
const rangeBytes = 8 << 20

// chunkedReader reads an object to its end, one range at a time. Objects are immutable, so the ranges are consistent.
type chunkedReader struct {
	ctx    context.Context //nolint:containedctx // used until the reader is closed
	bucket *retryingBucket
	name   string
	offset int64 // start of the next range
	buf    *download
	isLast bool
}

// next reads the next range. A short range is the last one.
func (e *chunkedReader) next() error {
	buf, err := e.bucket.read(e.ctx, e.name, e.offset, rangeBytes)
	if err != nil {
		return err
	}
	e.buf, e.isLast = buf, buf.left < rangeBytes
	e.offset += int64(buf.left)
	return nil
}

// Read implements io.Reader.
func (e *chunkedReader) Read(p []byte) (int, error) {
	for e.buf.left == 0 && !e.buf.closed {
		if e.isLast {
			return 0, io.EOF
		}
		if err := e.next(); err != nil {
			return 0, err
		}
	}
	return e.buf.Read(p)
}

// Close implements io.Closer.
func (e *chunkedReader) Close() error { return e.buf.Close() }

// Head implements Bucket.
func (r *retryingBucket) Head(ctx context.Context, name string) (a Attributes, err error) {
	err = r.try(ctx, opHead, func(ctx context.Context, _ int, _ func()) (err error) {
		a, err = r.Bucket.Head(ctx, name)
		return err
	})
	return a, err
}

// List implements Bucket.
func (r *retryingBucket) List(ctx context.Context, prefix, token string) (page []Attributes, next string, err error) {
	err = r.try(ctx, opList, func(ctx context.Context, _ int, _ func()) (err error) {
		page, next, err = r.Bucket.List(ctx, prefix, token)
		return err
	})
	return page, next, err
}

// Delete implements Bucket.
func (r *retryingBucket) Delete(ctx context.Context, name string) error {
	return r.try(ctx, opDelete, func(ctx context.Context, _ int, _ func()) error { return r.Bucket.Delete(ctx, name) })
}
