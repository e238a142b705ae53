package routing

import (
	"context"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/lru"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// recentBytes limits the records that a node keeps from the responses to its waits. They are needed only until the
	// woken readers have run.
	recentBytes = 8 << 20
	// recentOverheadBytes estimates the memory of a cached response apart from its records.
	recentOverheadBytes = 256
)

// Tails lets all readers of a node share their waits for new records. It is safe for concurrent use.
//
// For each shard with waiting readers, the node has one session with the leader (tail_session.go). In it, the node has
// at most one wait for each partition and isolation, however many readers it serves. The wait names the end of the
// partition that the node knows. The leader responds once its own end is later (tail_leader.go), and includes the new
// records. The node raises its Watermarks, keeps the records for Recent, and wakes the readers. The first reader that
// reaches the end again starts the next wait. A record therefore costs two messages for each node that has readers,
// and an idle partition costs nothing.
//
// A wait gets only one response, so the leader sends nothing for readers that are slow, paused or gone. It has no
// timeout either, because the session's heartbeats show that the leader is alive.
type Tails struct {
	router *Router
	marks  *Watermarks
	polls  *Polls
	recent *lru.Cache[tailWait, FetchResult]
	wg     sync.WaitGroup // the goroutines of the sessions

	mu       sync.Mutex // also guards the fields of the sessions
	sessions map[uint32]*tailSession
}

// tailKey identifies the end of a partition for one isolation.
type tailKey struct {
	partitionID uint64
	committed   bool
}

func (k tailKey) isolation() Isolation {
	if k.committed {
		return ReadCommitted
	}
	return ReadUncommitted
}

func (k tailKey) end(b shard.Bounds) int64 { return k.isolation().End(b) }

// tailWait is a wait for an end to pass an offset.
type tailWait struct {
	tailKey

	offset int64
}

// NewTails returns the shared waits of a node. Its sessions start on demand, and stop when the polls end.
func NewTails(router *Router, marks *Watermarks, polls *Polls) *Tails {
	return &Tails{
		router: router, marks: marks, polls: polls, recent: lru.New[tailWait, FetchResult](), sessions: make(map[uint32]*tailSession),
	}
}

// Wait blocks until all sessions have stopped. The polls must have ended.
func (t *Tails) Wait() {
	t.mu.Lock()
	clear(t.sessions) // After this lock, Watch sees that the polls have ended, and starts no session.
	t.mu.Unlock()
	t.wg.Wait()
}

// Watch calls wake once, when a partition may have a record at offset, or has moved. If the shard has had no leader for
// LeaderTimeout, wake gets an error. wake must not block, and may be called even after stop. It is never called once
// the polls have ended. isolation is ReadCommitted or ReadUncommitted.
//
// If this node already knows of such a record, Watch does nothing and returns nil.
func (t *Tails) Watch(p *fsm.Partition, isolation Isolation, offset int64, wake func(error)) (stop func()) {
	key := tailKey{p.ID, isolation == ReadCommitted}
	t.mu.Lock()
	// A session raises the ends before it takes the lock to wake the readers. So either this reader sees the new end
	// here, or it joins the wait in time to be woken.
	known, _ := t.marks.Get(p.ID)
	switch {
	case key.end(known) > offset:
		t.mu.Unlock()
		return nil
	case t.polls.Ended():
		t.mu.Unlock()
		return func() {}
	}
	s := t.sessions[p.Shard]
	if s == nil {
		s = &tailSession{Tails: t, shard: p.Shard, waits: make(map[tailKey]*sharedWait)}
		t.sessions[p.Shard] = s
		t.wg.Go(s.run)
	}
	w, send := s.joinLocked(tailWait{key, key.end(known)}, &wake)
	t.mu.Unlock()
	if send != nil {
		send(w.tailWait)
	}
	return func() { s.leave(w, &wake) }
}

// Await is the blocking form of Watch. It returns nil if d elapses or the polls end first.
func (t *Tails) Await(ctx context.Context, p *fsm.Partition, isolation Isolation, offset int64, d time.Duration) error {
	woken := make(chan error, 1)
	stop := t.Watch(p, isolation, offset, func(err error) { woken <- err })
	if stop == nil {
		return nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case err := <-woken:
		return err
	case <-timer.C:
	case <-t.polls.ended.Done():
	case <-ctx.Done():
	}
	defer stop()
	if _, outage := t.state(p.Shard); outage != nil && ctx.Err() != nil {
		return outage // The reader has given up on a shard without a leader, and not on one without records.
	}
	return ctx.Err()
}

// Connected reports whether the node has a session with the leader of a shard.
func (t *Tails) Connected(shard uint32) bool {
	connected, _ := t.state(shard)
	return connected
}

// state reports whether a shard's session is connected. If its last attempt to connect has failed, it returns the
// error.
func (t *Tails) state(shard uint32) (connected bool, outage error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.sessions[shard]; s != nil {
		return s.connected, s.outage
	}
	return false, nil
}

// Recent returns the batches with which a leader has ended a wait at offset, up to maxBytes but at least one. Other
// readers share them, so the caller must not modify the result.
func (t *Tails) Recent(p *fsm.Partition, isolation Isolation, offset int64, maxBytes int) (FetchResult, bool) {
	if offset < p.FilteredEnd() { // The records may have been removed since.
		return FetchResult{}, false
	}
	f, ok := t.recent.Get(tailWait{tailKey{p.ID, isolation == ReadCommitted}, offset})
	if len(f.Batches) > maxBytes {
		n := 0
		for h := range record.Share(f.Batches).Headers() {
			if n > 0 && n+h.SizeBytes() > maxBytes {
				break
			}
			n += h.SizeBytes()
		}
		f.Batches = f.Batches[:min(n, len(f.Batches))]
	}
	f.Ranges = append([]record.AbortedRange(nil), f.Ranges...) // Readers filter the ranges in place.
	return f, ok
}
