// Package pause provides a sleep that a context can cancel, the delays between retries, and the alignment of periodic
// work.
package pause

import (
	"context"
	"time"
)

// For waits for d. It returns the context's error if ctx is done first.
func For(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
