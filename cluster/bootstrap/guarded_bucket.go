package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/streamhouse/streamhouse/storage/object"
)

// GuardBucket returns a bucket that passes requests to b only after it has read this cluster's id from b. A member that
// starts during an outage needs it. If its URL is wrong, it would otherwise upload records to the wrong place, and
// report every object as missing, from the end of the outage until the StoreChecker's next attempt.
func GuardBucket(b object.Bucket, url, clusterID string) object.Bucket {
	return &guardedBucket{bucket: b, url: url, clusterID: clusterID}
}

type guardedBucket struct {
	bucket         object.Bucket
	url, clusterID string
	verified       atomic.Bool
}

func (g *guardedBucket) verify(ctx context.Context) error {
	if g.verified.Load() {
		return nil
	}
	switch err := checkStore(ctx, g.bucket, g.url, g.clusterID); {
	case err == nil:
		g.verified.Store(true)
		return nil
	case errors.Is(err, object.ErrDenied): // The file may stay unreadable, for example with a retired encryption key.
		return nil
	case object.MayRetry(err):
		return err
	default:
		return fmt.Errorf("%w: %w", object.ErrUnavailable, err)
	}
}

// Put implements object.Bucket.
func (g *guardedBucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	if err := g.verify(ctx); err != nil {
		return err
	}
	return g.bucket.Put(ctx, name, body, sizeBytes)
}

// Get implements object.Bucket.
func (g *guardedBucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if err := g.verify(ctx); err != nil {
		return nil, err
	}
	return g.bucket.Get(ctx, name, offset, length)
}

// Head implements object.Bucket.
func (g *guardedBucket) Head(ctx context.Context, name string) (object.Attributes, error) {
	if err := g.verify(ctx); err != nil {
		return object.Attributes{}, err
	}
	return g.bucket.Head(ctx, name)
}

// List implements object.Bucket.
func (g *guardedBucket) List(ctx context.Context, prefix, token string) (page []object.Attributes, next string, err error) {
	if err := g.verify(ctx); err != nil {
		return nil, "", err
	}
	return g.bucket.List(ctx, prefix, token)
}

// Delete implements object.Bucket.
func (g *guardedBucket) Delete(ctx context.Context, name string) error {
	if err := g.verify(ctx); err != nil {
		return err
	}
	return g.bucket.Delete(ctx, name)
}
