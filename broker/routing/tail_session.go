package routing

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

const (
	// tailSilence is how long a session waits for a message before it searches for another leader.
	tailSilence = tailHeartbeatInterval + QueryTimeout
	// A session reconnects if it has more than maxUnusedWaits waits without readers, and more such waits than readers.
	// That removes them from the leader, where the wait of a deleted partition would never end.
	maxUnusedWaits = 1024
	// maxWaitsPerRequest keeps a request far below the smallest limit on the size of a message.
	maxWaitsPerRequest = 1024
)

var (
	errSessionUnused = errors.New("the session has no readers")
	errSilent        = reason.Sentinel(reason.NoLeader, "the leader has stopped sending heartbeats")
	errUnusedWaits   = errors.New("the session has too many waits without readers")
)

// tailSession has the waits of this node at the leader of one shard, which may be this node too. It repeats them at
// each new leader, so its readers notice a failover only if it takes LeaderTimeout. Tails.mu guards its fields.
type tailSession struct {
	*Tails

	shard   uint32
	waits   map[tailKey]*sharedWait
	readers int
	used    bool // a reader has joined since the last heartbeat
	// send passes a wait to the current leader without blocking. It is nil between two attempts.
	send      func(tailWait)
	connected bool  // the current attempt has received a heartbeat
	outage    error // why the last attempt did not connect
}

// sharedWait is a wait that the leader has not ended yet, and the readers that it will wake.
type sharedWait struct {
	tailWait

	readers map[*func(error)]struct{}
}

// joinLocked adds a reader to a wait. If the wait is new, the caller must pass it to send, unless that is nil.
func (s *tailSession) joinLocked(wait tailWait, wake *func(error)) (w *sharedWait, send func(tailWait)) {
	if w = s.waits[wait.tailKey]; w == nil { // An older wait has no higher offset, so it ends early enough.
		w, send = &sharedWait{tailWait: wait, readers: make(map[*func(error)]struct{}, 1)}, s.send
		s.waits[wait.tailKey] = w
	}
	w.readers[wake] = struct{}{}
	s.readers++
	s.used = true
	return w, send
}

// leave removes a reader. The wait stays at the leader, because the reader of a long poll usually returns.
func (s *tailSession) leave(w *sharedWait, wake *func(error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := w.readers[wake]; ok && s.waits[w.tailKey] == w {
		delete(w.readers, wake)
		s.readers--
	}
}

// end handles the leader's response to a wait. f has no ends if the leader could not read the partition.
func (s *tailSession) end(wait tailWait, f FetchResult) {
	if len(f.Batches) > 0 {
		s.recent.Add(wait, f, len(f.Batches)+recentOverheadBytes, recentBytes)
	}
	s.marks.Raise(wait.partitionID, f.Bounds)
	s.mu.Lock()
	w := s.waits[wait.tailKey]
	if w != nil {
		delete(s.waits, wait.tailKey)
		s.readers -= len(w.readers)
	}
	s.mu.Unlock()
	w.wake(nil)
}

// wake wakes the readers of a wait that has been removed from its session. w may be nil.
func (w *sharedWait) wake(err error) {
	if w != nil {
		for wake := range w.readers {
			(*wake)(err)
		}
	}
}

// run keeps the session connected until it is unused, has found no leader for LeaderTimeout, or the polls end.
func (s *tailSession) run() {
	ctx := s.polls.ended
	err := s.connect(ctx)
	for err == nil && pause.For(ctx, minRetryDelay) == nil {
		err = s.connect(ctx)
	}
	if errors.Is(err, errSessionUnused) || s.polls.Ended() {
		return
	}
	s.mu.Lock()
	delete(s.sessions, s.shard)
	s.mu.Unlock()
	s.wakeAll(reason.Outage(NoLeader(s.shard, err)))
}

// wakeAll ends all waits.
func (s *tailSession) wakeAll(err error) {
	s.mu.Lock()
	waits := s.waits
	s.waits, s.readers = make(map[tailKey]*sharedWait), 0
	s.mu.Unlock()
	for _, w := range waits {
		w.wake(err)
	}
}

// connect finds the leader and serves the session there. It returns nil if a working connection was lost.
func (s *tailSession) connect(ctx context.Context) (result error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	search := time.AfterFunc(LeaderTimeout, cancel)
	defer search.Stop()
	heartbeat := func() error {
		search.Stop()
		return s.heartbeat()
	}
	err := s.router.OnLeader(ctx, Call{Shard: s.shard, Idempotent: true, Read: true}, func(ctx context.Context, t Target) error {
		err := s.attempt(ctx, t, heartbeat)
		s.mu.Lock()
		defer s.mu.Unlock()
		wasConnected := s.connected
		s.send, s.connected, s.outage = nil, false, nil
		switch {
		case errors.Is(err, errSessionUnused):
			result = err
		case !wasConnected:
			s.outage = reason.Outage(NoLeader(s.shard, err))
			return err
		}
		return nil
	})
	return errors.Join(err, result)
}

// heartbeat handles a sign of life from the leader. It returns an error to end the attempt.
func (s *tailSession) heartbeat() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	used := s.used
	s.connected, s.outage, s.used = true, nil, false
	switch {
	case s.readers == 0 && !used:
		delete(s.sessions, s.shard)
		return errSessionUnused
	case len(s.waits) > 2*s.readers+maxUnusedWaits:
		maps.DeleteFunc(s.waits, func(_ tailKey, w *sharedWait) bool { return len(w.readers) == 0 })
		return errUnusedWaits
	default:
		return nil
	}
}

// sendWaits passes all waits to send, and also those that are added during the current attempt.
func (s *tailSession) sendWaits(send func(tailWait)) {
	s.mu.Lock()
	s.send = send
	waits := make([]tailWait, 0, len(s.waits))
	for _, w := range s.waits {
		waits = append(waits, w.tailWait)
	}
	s.mu.Unlock()
	for _, w := range waits {
		send(w)
	}
}

// attempt serves the session at one presumed leader, until that fails.
func (s *tailSession) attempt(ctx context.Context, t Target, heartbeat func() error) error {
	if t.local != nil {
		waits := newParkedWaits(t.local)
		defer waits.close()
		s.sendWaits(waits.add)
		return waits.serve(ctx, heartbeat, func(w tailWait) error {
			s.end(w, FetchResult{Aborted: shard.Aborted{Bounds: t.local.Bounds(w.partitionID)}}) // The readers use the replica.
			return nil
		})
	}
	err := s.stream(ctx, t, heartbeat)
	if status.Code(err) == codes.Unimplemented {
		return s.poll(ctx, t, heartbeat)
	}
	return err
}

// stream serves the session with an AwaitTails RPC.
func (s *tailSession) stream(ctx context.Context, t Target, heartbeat func() error) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(tailSilence, func() { cancel(errSilent) })
	defer silence.Stop()
	stream, err := t.client.AwaitTails(ctx)
	if err != nil {
		return grpcserver.FromStatus(err, false)
	}
	unsent := newWaitQueue[tailWait]()
	s.sendWaits(unsent.push)
	wg.Go(func() { sendRequests(ctx, stream, s.shard, unsent) })
	for {
		res, err := stream.Recv()
		if err != nil {
			if connected, _ := s.state(s.shard); connected && errors.Is(context.Cause(ctx), errSilent) {
				// The link may be too slow for a response, which the next attempt would only request again. The readers'
				// own fetches have more time, and report an error if that is not enough.
				s.wakeAll(nil)
			}
			return grpcserver.FromStatus(err, true)
		}
		silence.Reset(tailSilence)
		if res.GetWait() != nil {
			s.end(tailWaitOf(res.GetWait()), fetchResultOf(res.GetFetched()))
		} else if err := heartbeat(); err != nil {
			return err
		}
	}
}

// sendRequests sends waits until ctx is done or the stream has failed, in which case Recv returns the cause. It sends
// the first request even without waits, because the leader needs the shard.
func sendRequests(ctx context.Context, stream nodev1.NodeService_AwaitTailsClient, shard uint32, unsent *waitQueue[tailWait]) {
	for {
		req := &nodev1.AwaitTailsRequest{Shard: shard}
		for _, w := range unsent.take(maxWaitsPerRequest) {
			req.Waits = append(req.Waits, w.proto())
		}
		if stream.Send(req) != nil {
			return
		}
		select {
		case <-unsent.ready:
		case <-ctx.Done():
			return
		}
	}
}

// poll serves the session at a leader of an older release, with one long poll for each wait.
func (s *tailSession) poll(ctx context.Context, t Target, heartbeat func() error) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	unsent := newWaitQueue[tailWait]()
	s.sendWaits(unsent.push)
	tick := time.NewTicker(tailHeartbeatInterval) // A node that is not the leader has failed a poll by then.
	defer tick.Stop()
	for {
		select {
		case <-unsent.ready:
			for _, w := range unsent.take(maxWaitsPerRequest) {
				wg.Go(func() {
					if err := s.pollOne(ctx, t, w); err != nil {
						fail(err)
					}
				})
			}
		case <-tick.C:
			if err := heartbeat(); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// pollOne fetches until it can end a wait.
func (s *tailSession) pollOne(ctx context.Context, t Target, w tailWait) error {
	req := Fetch{
		PartitionID: w.partitionID, Offset: w.offset, MaxBytes: maxTailBytes, WaitMs: LeaderTimeout.Milliseconds(), Committed: w.committed,
	}
	for {
		fetchCtx, cancel := context.WithTimeout(ctx, LeaderTimeout+QueryTimeout)
		f, err := t.Fetch(fetchCtx, req)
		cancel()
		if w.end(f.Bounds) > w.offset {
			s.end(w, f)
			return nil
		}
		if err != nil && !concernsOnlyPartition(err) {
			return err
		}
		// The leader responds without waiting if it is shutting down, or if it cannot read at the offset.
		if err := pause.For(ctx, minRetryDelay); err != nil {
			return err
		}
		if err != nil || f.HighWatermark < w.offset { // The partition may have been deleted. Its readers will find the cause.
			s.end(w, f)
			return nil //nolint:nilerr // the error must not end the waits for the other partitions
		}
	}
}

// concernsOnlyPartition reports whether a fetch reached the leader, and the shard's other partitions may be readable.
func concernsOnlyPartition(err error) bool {
	why := reason.Of(err).Reason
	return why == reason.Internal || Decide(why, false) == Fail
}
