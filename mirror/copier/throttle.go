package copier

import (
	"context"
	"math"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// burstSeconds is the time whose bytes one fetch may request, and that an idle mirror may save up.
const burstSeconds = 0.25

// throttle limits the rate of fetches. The size of a response is unknown in advance, so a fetch is charged what it
// requests, and the charge is corrected afterwards.
type throttle struct {
	queue   *semaphore.Weighted
	changed chan struct{} // wakes the head of the queue

	mu      sync.Mutex
	rate    float64 // in bytes per second; 0 means no limit
	debt    float64
	updated time.Time
}

func newThrottle() *throttle {
	return &throttle{queue: semaphore.NewWeighted(1), changed: make(chan struct{}, 1), updated: time.Now()}
}

func (t *throttle) setRate(bytesPerSecond float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rate = bytesPerSecond
}

// admit waits until the earlier fetches are paid for. It charges and returns the size of the next one, at most n.
func (t *throttle) admit(ctx context.Context, n int64) (int64, error) {
	if err := t.queue.Acquire(ctx, 1); err != nil {
		return 0, err
	}
	defer t.queue.Release(1)
	for {
		debt, rate := t.charge(0)
		if rate == 0 {
			return n, nil
		}
		if debt <= 0 {
			n = int64(min(float64(n), math.Ceil(rate*burstSeconds)))
			t.charge(n)
			return n, nil
		}
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-t.changed:
		case <-time.After(time.Duration(min(debt/rate, 1)*float64(time.Second)) + time.Millisecond): // The rate may change.
		}
	}
}

// settle replaces the charge of admit with the size of the response.
func (t *throttle) settle(admitted, received int64) {
	t.charge(received - admitted)
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

func (t *throttle) charge(n int64) (debt, rate float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.debt = max(t.debt-now.Sub(t.updated).Seconds()*t.rate, -t.rate*burstSeconds) + float64(n)
	t.updated = now
	return t.debt, t.rate
}
