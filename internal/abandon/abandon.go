package abandon

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// Interval is the time between two checks of a request.
const Interval = 500 * time.Millisecond

// When returns a context that is canceled once pointless has returned true twice in a row. The second check leaves a
// healthy node the time to respond. A request that ends within Interval starts no goroutine.
//
// pointless must not block. The caller must call stop exactly once, which waits for a check in progress.
func When(ctx context.Context, pointless func() bool) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	timer := time.AfterFunc(Interval, func() {
		defer close(done)
		defer cancel()
		for previous := pointless(); pause.For(ctx, Interval) == nil; {
			current := pointless()
			if previous && current {
				return
			}
			previous = current
		}
	})
	return ctx, func() {
		cancel()
		if !timer.Stop() {
			<-done
		}
	}
}
