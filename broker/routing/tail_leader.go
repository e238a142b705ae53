package routing

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// tailHeartbeatInterval is how often a leader confirms its leadership to a session.
	tailHeartbeatInterval = time.Second
	// maxTailBytes limits the records in the response to a wait. The readers of a larger batch wait for their own
	// replica, so that the batch does not delay the other partitions of the session.
	maxTailBytes = 256 << 10
)

// parkedWaits is the leader's side of a tailSession. Its cost is proportional to the changes, and not to the waits.
type parkedWaits struct {
	local   Replica
	changed *waitQueue[*parkedWait]

	mu    sync.Mutex              // The replica must not be called with this lock.
	waits map[tailKey]*parkedWait // nil after close
}

type parkedWait struct {
	tailWait

	stopWatch func()
	queued    atomic.Bool // The wait is in parkedWaits.changed.
}

func newParkedWaits(local Replica) *parkedWaits {
	return &parkedWaits{local: local, changed: newWaitQueue[*parkedWait](), waits: make(map[tailKey]*parkedWait)}
}

// add starts a wait, which replaces any other with the same key.
func (l *parkedWaits) add(wait tailWait) {
	w := &parkedWait{tailWait: wait}
	changed := func() {
		if !w.queued.Swap(true) {
			l.changed.push(w)
		}
	}
	w.stopWatch = l.local.WatchFunc([]uint64{w.partitionID}, changed)
	l.mu.Lock()
	obsolete := w
	if l.waits != nil {
		obsolete, l.waits[w.tailKey] = l.waits[w.tailKey], w
	}
	l.mu.Unlock()
	if obsolete != nil {
		obsolete.stopWatch()
	}
	if l.isOver(w) { // serve ignores a change until the wait is in the map.
		changed()
	}
}

// isOver reports whether the partition has a record for the wait, or has moved.
func (l *parkedWaits) isOver(w *parkedWait) bool {
	return w.end(l.local.Bounds(w.partitionID)) > w.offset || !l.local.Holds(w.partitionID)
}

// remove reports whether w is a current wait, and removes it if so.
func (l *parkedWaits) remove(w *parkedWait) bool {
	l.mu.Lock()
	current := l.waits[w.tailKey] == w
	if current {
		delete(l.waits, w.tailKey)
	}
	l.mu.Unlock()
	if current {
		w.stopWatch()
	}
	return current
}

// close removes all current and future waits.
func (l *parkedWaits) close() {
	l.mu.Lock()
	waits := l.waits
	l.waits = nil
	l.mu.Unlock()
	for _, w := range waits {
		w.stopWatch()
	}
}

// serve calls end for each wait that is over. It calls heartbeat first, and then periodically. It returns when one of
// them fails, the replica is not the leader, or ctx is done.
func (l *parkedWaits) serve(ctx context.Context, heartbeat func() error, end func(tailWait) error) error {
	timer := time.NewTimer(tailHeartbeatInterval)
	defer timer.Stop()
	beat := func() error {
		timer.Reset(pause.Aligned(tailHeartbeatInterval))
		if err := l.checkLeader(); err != nil {
			return err
		}
		return heartbeat()
	}
	err := ctx.Err()
	if err == nil {
		err = beat()
	}
	for err == nil {
		select {
		case <-l.changed.ready:
			err = l.endChanged(end)
		case <-timer.C:
			err = beat()
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// endChanged ends some of the waits whose partitions have changed. It takes few enough that heartbeats stay on time.
func (l *parkedWaits) endChanged(end func(tailWait) error) error {
	const maxWaits = 64
	spurious := false
	for _, w := range l.changed.take(maxWaits) {
		if w.queued.Store(false); !l.isOver(w) {
			spurious = true
		} else if l.remove(w) {
			if err := end(w.tailWait); err != nil {
				return err
			}
		}
	}
	if spurious { // The replica also signals the loss of its leadership.
		return l.checkLeader()
	}
	return nil
}

func (l *parkedWaits) checkLeader() error {
	_, err := l.local.LeaderBounds(0) // No partition has this id, so it never moves.
	return err
}

// AwaitTails implements nodev1.NodeServiceServer.
func (s *service) AwaitTails(stream nodev1.NodeService_AwaitTailsServer) error {
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	local, err := s.local(req.GetShard())
	if err != nil {
		return err
	}
	ctx, cancel := s.polls.WithCancel(stream.Context())
	defer cancel()
	waits := newParkedWaits(local)
	defer waits.close()
	go func() { // It cannot be joined, because gRPC interrupts Recv only after this method has returned.
		defer cancel()
		for err := error(nil); err == nil; req, err = stream.Recv() {
			for _, w := range req.GetWaits() {
				waits.add(tailWaitOf(w))
			}
		}
	}()
	heartbeat := func() error { return stream.Send(&nodev1.AwaitTailsResponse{}) }
	if !s.polls.Ended() {
		err = waits.serve(ctx, heartbeat, func(w tailWait) error { return stream.Send(tailResponse(ctx, local, w)) })
	}
	if s.polls.Ended() {
		return reason.New(reason.ShuttingDown, "the node is shutting down")
	}
	return err
}

// tailResponse returns the response to a wait that is over. It reports no error, because the readers will find that
// themselves, and the other partitions must continue.
func tailResponse(ctx context.Context, local Replica, w tailWait) *nodev1.AwaitTailsResponse {
	res := &nodev1.AwaitTailsResponse{Wait: w.proto()}
	fetched, err := readReplica(ctx, local, w.tailKey, w.offset, maxTailBytes)
	if err != nil {
		return res
	}
	if res.Fetched = fetched; fetched.GetBelowLocal() || len(fetched.GetRecordBatches()) > maxTailBytes {
		res.Fetched = &nodev1.FetchResponse{HighWatermark: fetched.GetHighWatermark(), Ends: fetched.GetEnds()}
	}
	return res
}

func (w tailWait) proto() *nodev1.TailWait {
	return &nodev1.TailWait{PartitionId: w.partitionID, Offset: w.offset, Committed: w.committed}
}

func tailWaitOf(w *nodev1.TailWait) tailWait {
	return tailWait{tailKey{w.GetPartitionId(), w.GetCommitted()}, w.GetOffset()}
}
