package queue

import (
	"cmp"
	"context"
	"sync"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// recheckInterval is how long a Receive waits at the leaders before it looks them up again. One may have been cut off
	// and replaced, and the queue may have new partitions.
	recheckInterval = 2 * time.Second
	// retryDelay is the pause before a request to a shard that has just failed one.
	retryDelay = 50 * time.Millisecond
)

// isDue reports whether to respond without records. If all shards keep failing, that is before the end of the wait.
func (r *receiver) isDue() bool {
	switch all, _ := r.failure(); {
	case !all:
		r.failingSince = time.Time{}
	case r.failingSince.IsZero():
		r.failingSince = time.Now()
	case time.Since(r.failingSince) >= recheckInterval:
		return true
	}
	return time.Until(r.until) <= 0 || r.s.reader.Polls().Ended()
}

// awaitAndLock waits for a signal for at most recheckInterval, and then asks the leaders that have sent one.
func (r *receiver) awaitAndLock(ctx context.Context) error {
	ready := r.awaitSignals(ctx)
	if err := cmp.Or(ctx.Err(), r.s.stillMayRead(ctx, access.Group(r.queue))); err != nil {
		return err
	}
	if err := r.findSources(ctx); err != nil {
		return err
	}
	for _, from := range r.sources {
		if ready[from.GetShard()] && len(r.locks) == 0 {
			if err := inflight.Reserve(ctx, r.maxBytes); err != nil {
				return err
			}
			r.lock(ctx, from, lockTimeout, readTimeout)
		}
	}
	return nil
}

// awaitSignals waits at all leaders until one of them signals, and returns the shards that have.
func (r *receiver) awaitSignals(ctx context.Context) map[uint32]bool {
	wait := min(time.Until(r.until), recheckInterval)
	until := time.Now().Add(wait)
	ctx, cancel := r.s.reader.Polls().WithTimeout(ctx, min(time.Until(r.until), wait+routing.QueryTimeout))
	defer cancel()
	watches := make([]shardWatch, len(r.sources))
	var wg sync.WaitGroup
	for i, from := range r.sources {
		w := &watches[i]
		w.err = r.failures[from.GetShard()]
		wg.Go(func() {
			if w.run(ctx, r.s, from, until); w.ready {
				cancel()
			}
		})
	}
	if len(watches) == 0 {
		<-ctx.Done()
	}
	wg.Wait()
	ready := make(map[uint32]bool)
	for i, from := range r.sources {
		ready[from.GetShard()], r.failures[from.GetShard()] = watches[i].ready, watches[i].err
	}
	return ready
}

// shardWatch is the wait at one shard.
type shardWatch struct {
	ready bool
	err   error // of the last request
}

// run waits for a signal until the given time, and follows elections. A move counts as a signal, which makes the caller
// look up the partitions again.
func (w *shardWatch) run(ctx context.Context, s *Service, from *nodev1.SharePartitions, until time.Time) {
	// Only the first request to a healthy shard may run late, which is how a frozen leader is noticed. Nothing watches the
	// other shards during that time.
	retryCtx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	for first := true; !w.ready && time.Now().Before(until); first = false {
		attemptCtx := ctx
		if w.err != nil || !first {
			if attemptCtx = retryCtx; pause.For(attemptCtx, retryDelay) != nil {
				return
			}
		}
		wait := max(time.Until(until), 0) + time.Millisecond // The request rounds down.
		if hasReason(w.err, reason.NoLeader) {
			wait = time.Millisecond // A full wait would not show that the leader is back.
		}
		err := s.tryLeader(attemptCtx, from.GetShard(), wait+routing.QueryTimeout/2, func(ctx context.Context, t routing.Target) (err error) {
			w.ready, err = t.AwaitRecords(ctx, from, wait)
			w.ready = w.ready || hasReason(err, reason.Moved) || isGone(err)
			return err
		})
		if attemptCtx.Err() != nil {
			return
		}
		w.err = err
	}
}
