package object

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// Streamer downloads ranges of objects with the retries of WithRetry, but without buffering them. The receiver can
// therefore use the first bytes of a large range while the rest is in flight. A Streamer is safe for concurrent use.
type Streamer struct{ bucket retryingBucket }

// NewStreamer returns a Streamer for b, which must not retry requests itself.
func NewStreamer(b Bucket, c RetryConfig) *Streamer {
	return &Streamer{retryingBucket{b, c.withDefaults()}}
}

// Stream passes length bytes starting at offset to dst, or fewer if the object ends first. If the connection breaks,
// Stream calls dst.ReadFrom again with the bytes that dst has not read yet. Objects are immutable, so the parts are
// consistent.
func (s *Streamer) Stream(ctx context.Context, name string, offset, length int64, dst io.ReaderFrom) error {
	return s.bucket.try(ctx, opGet, func(ctx context.Context, _ int, progress func()) error {
		body, err := s.bucket.Bucket.Get(ctx, name, offset, length)
		if err != nil {
			return err
		}
		n, err := dst.ReadFrom(progressReader{io.LimitReader(body, length), progress})
		offset, length = offset+n, length-n
		if err = errors.Join(err, body.Close()); err != nil && !MayRetry(err) {
			err = fmt.Errorf("object %s: %w: %w", name, ErrUnavailable, err)
		}
		return err
	})
}
