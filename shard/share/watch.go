package share

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// watcherGrace is the time that a woken watcher has to fetch, before the next one is woken for the same records.
	watcherGrace = 5 * time.Millisecond
	// watcherLinger is how long the goroutine that serves the watchers outlives the last of them.
	watcherLinger = 5 * time.Second
)

// watchers are the fetches that wait for the records of a share partition.
type watchers struct {
	// waiting starts with the watcher that is woken next.
	waiting    []chan<- struct{}
	quietUntil time.Time
	lastLeft   time.Time
	// served is set while serveWatchers runs.
	served bool
}

func (w *watchers) signalAll() {
	for _, ch := range w.waiting {
		signal(ch)
	}
}

// signalNext wakes the first watcher that another share partition has not just woken, and moves it to the end.
func (w *watchers) signalNext() {
	if i := slices.IndexFunc(w.waiting, signal); i >= 0 {
		ch := w.waiting[i]
		w.waiting = append(slices.Delete(w.waiting, i, i+1), ch)
	}
}

// Ready reports whether BeginAcquire may find records. Those that have not been read yet can turn out to be delayed,
// blocked or invisible.
func (l *Leader) Ready(key Key) (ready bool, err error) {
	err = l.with(key, func(q *queue) error {
		ready = q.deliverableLocked()
		return nil
	})
	return ready, err
}

func (q *queue) deliverableLocked() bool {
	return q.draft.locked < q.config.MaxLocks && (q.admissibleLocked() || q.draft.hasReady(0, q.end))
}

// Watch sends non-blocking signals to ready, which needs a buffer, while one of the share partitions is Ready. Watchers
// are woken one at a time, in the order of their calls. All are woken when the leader stops serving a share partition,
// and must then call Watch again.
func (l *Leader) Watch(keys []Key, ready chan<- struct{}) (stop func()) {
	queues := make([]*queue, 0, len(keys))
	for _, key := range keys {
		if q, err := l.queue(key); err == nil && q.watch(ready) {
			queues = append(queues, q)
		} else {
			signal(ready)
		}
	}
	return sync.OnceFunc(func() {
		for _, q := range queues {
			q.unwatch(ready)
		}
	})
}

func (q *queue) watch(ready chan<- struct{}) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	w := &q.watchers
	if w.waiting = append(w.waiting, ready); !w.served {
		w.served = true
		q.term.spawn(q.serveWatchers)
	}
	q.notifyLocked()
	return true
}

func (q *queue) unwatch(ready chan<- struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := &q.watchers
	if i := slices.Index(w.waiting, ready); i >= 0 {
		w.waiting, w.lastLeft = slices.Delete(w.waiting, i, i+1), time.Now()
	}
}

// notifyLocked is called when records may have become deliverable.
func (q *queue) notifyLocked() {
	if len(q.watchers.waiting) > 0 {
		signal(q.changed)
	}
}

func (q *queue) serveWatchers(ctx context.Context) {
	defer q.term.cfg.Partitions.Watch([]uint64{q.key.PartitionID}, q.changed)()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for wait, needed := q.wakeWatcher(); needed; wait, needed = q.wakeWatcher() {
		if timer.Stop(); wait > 0 {
			timer.Reset(wait)
		}
		select {
		case <-q.changed:
		case <-timer.C:
		case <-ctx.Done():
			return
		}
	}
}

// wakeWatcher wakes a watcher if there is a reason. It returns when to look again, or 0 to wait for a change.
func (q *queue) wakeWatcher() (wait time.Duration, needed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := &q.watchers
	if q.closed || len(w.waiting) == 0 {
		w.served = !q.closed && time.Since(w.lastLeft) < watcherLinger
		return 0, w.served
	}
	switch err := q.refreshLocked(); {
	case errors.Is(err, ErrNotSubscribed): // The view may be about to get the subscription.
		return pause.Aligned(pause.Grid), true
	case err != nil:
		w.signalAll()
	case len(q.turn) > 0: // The plan may take the records, and its end is a change.
	case q.deliverableLocked():
		if !q.now.Before(w.quietUntil) {
			w.signalNext()
			w.quietUntil = q.now.Add(watcherGrace)
		}
		return w.quietUntil.Sub(q.now), true
	default:
		if pg, ok := q.draft.index.delayed.Min(); ok {
			return time.UnixMilli(pg.summary.dueMs).Sub(q.now), true
		}
	}
	return 0, true
}
