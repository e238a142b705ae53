package routing

import "sync"

// waitQueue passes items from goroutines that must not block to one consumer. Its users queue each wait at most once,
// which limits its length.
type waitQueue[T any] struct {
	// ready has a signal whenever items are queued.
	ready chan struct{}

	mu    sync.Mutex
	items []T
}

func newWaitQueue[T any]() *waitQueue[T] { return &waitQueue[T]{ready: make(chan struct{}, 1)} }

func (q *waitQueue[T]) push(item T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.items = append(q.items, item)
	q.signalLocked()
}

// take removes and returns up to n of the oldest items.
func (q *waitQueue[T]) take(n int) []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.items[:min(n, len(q.items))]
	if q.items = q.items[len(taken):]; len(q.items) == 0 {
		q.items = nil
	} else {
		q.signalLocked()
	}
	return taken
}

func (q *waitQueue[T]) signalLocked() {
	select {
	case q.ready <- struct{}{}:
	default:
	}
}
