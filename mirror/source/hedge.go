package source

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	hedgeDelay  = time.Second
	maxAttempts = 5
)

// hedge returns the first result of a query that any broker can serve. kgo sends each attempt to another broker, but it
// does not avoid one that is down, and gives up if it happens to pick that broker twice in a row. So hedge starts another
// attempt after such a failure, and whenever a response is overdue.
func hedge[T any](ctx context.Context, query func(context.Context) (T, error)) (T, error) {
	type outcome struct {
		result T
		err    error
	}
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	outcomes := make(chan outcome, maxAttempts)
	for attempt := 1; ; attempt++ {
		attempts.Go(func() {
			result, err := query(ctx)
			outcomes <- outcome{result, err}
		})
		var overdue <-chan time.Time
		if attempt < maxAttempts {
			overdue = time.After(hedgeDelay)
		}
		select {
		case <-overdue:
		case o := <-outcomes:
			if e, ok := errors.AsType[*connectError](o.err); !ok || !e.advertised || attempt == maxAttempts {
				return o.result, o.err
			}
		}
	}
}
