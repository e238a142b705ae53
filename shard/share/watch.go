package share

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// watcherGrace is the time that a woken watcher has to fetch, before the next one is woken for the same records.
	watcherGrace = 5 * time.Millisecond
	// watcherLinger is how long the goroutine that serves the watchers outlives the last of them.
	watcherLinger = 5 * time.Second
)

type watcher struct {
	ready   chan<- struct{}
	maxRisk Risk
}

// watchers are the fetches that wait for the records of a share partition.
type watchers struct {
	// waiting starts with the watcher that is woken next.
	waiting    []watcher
	quietUntil time.Time
	lastLeft   time.Time
	// served is set while serveWatchers runs.
	served bool
	// intents has the fetches of Kafka members that want suspect records, by their tickets.
	intents map[uint64]announcement
}

// maxRisk returns the highest risk that a watcher accepts.
func (w *watchers) maxRisk() (risk Risk) {
	for _, x := range w.waiting {
		risk = max(risk, x.maxRisk)
	}
	return risk
}

func (w *watchers) signalAll() {
	for _, x := range w.waiting {
		signal(x.ready)
	}
}

// signalNext wakes the first watcher that another share partition has not just woken, and moves it to the end. It
// passes over those that would skip all ready records.
func (w *watchers) signalNext(lowestReady Risk) {
	wake := func(x watcher) bool { return x.maxRisk >= lowestReady && signal(x.ready) }
	if i := slices.IndexFunc(w.waiting, wake); i >= 0 {
		woken := w.waiting[i]
		w.waiting = append(slices.Delete(w.waiting, i, i+1), woken)
	}
}

// Ready reports whether BeginAcquire may find records. Those that have not been read yet can turn out to be delayed,
// blocked or invisible.
func (l *Leader) Ready(key Key) (ready bool, err error) {
	err = l.with(key, func(q *queue) error {
		ready = q.deliverableLocked(Isolated)
		return nil
	})
	return ready, err
}

func (q *queue) deliverableLocked(maxRisk Risk) bool {
	return q.draft.locked < q.config.MaxLocks && q.hasRecordsLocked(0, maxRisk)
}

// Watch sends non-blocking signals to ready, which needs a buffer, while one of the share partitions is Ready. Watchers
// are woken one at a time, in the order of their calls. All are woken when the leader stops serving a share partition,
// and must then call Watch again.
func (l *Leader) Watch(keys []Key, ready chan<- struct{}) (stop func()) {
	return l.watch(keys, watcher{ready, Isolated})
}

// WatchSkippingIsolated is like Watch, for a fetch that sets AcquireRequest.SkipIsolated.
func (l *Leader) WatchSkippingIsolated(keys []Key, ready chan<- struct{}) (stop func()) {
	return l.watch(keys, watcher{ready, Suspect})
}

// WatchSkippingSuspect is like Watch, for a fetch that sets AcquireRequest.SkipSuspect.
func (l *Leader) WatchSkippingSuspect(keys []Key, ready chan<- struct{}) (stop func()) {
	return l.watch(keys, watcher{ready, Safe})
}

func (l *Leader) watch(keys []Key, x watcher) (stop func()) {
	queues := make([]*queue, 0, len(keys))
	for _, key := range keys {
		if q, err := l.queue(key); err == nil && q.watch(x) {
			queues = append(queues, q)
		} else {
			signal(x.ready)
		}
	}
	return sync.OnceFunc(func() {
		for _, q := range queues {
			q.unwatch(x)
		}
	})
}

func (q *queue) watch(x watcher) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	w := &q.watchers
	if w.waiting = append(w.waiting, x); !w.served {
		w.served = true
		q.term.spawn(q.serveWatchers)
	}
	q.notifyLocked()
	return true
}

func (q *queue) unwatch(x watcher) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := &q.watchers
	if i := slices.Index(w.waiting, x); i >= 0 {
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
	case q.deliverableLocked(w.maxRisk()):
		if !q.now.Before(w.quietUntil) {
			lowest := Safe
			for lowest < Isolated && !q.deliverableLocked(lowest) {
				lowest++
			}
			w.signalNext(lowest)
			w.quietUntil = q.now.Add(watcherGrace)
		}
		return w.quietUntil.Sub(q.now), true
	default:
		if pg, ok := q.draft.index.delayed.Min(); ok {
			return time.UnixMilli(pg.summary.dueMs).Sub(clustertime.At(q.now)), true
		}
	}
	return 0, true
}
