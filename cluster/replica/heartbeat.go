package replica

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// heartbeatInterval returns the longest time between two heartbeats. It is the upper end of the library's own random
// interval, unless the lease needs more frequent heartbeats. It is at most a third of [MaxLag], because the time at
// which a healthy follower last caught up can be two intervals old, and the response needs time to arrive.
func (t Timeouts) heartbeatInterval() time.Duration { return min(t.Heartbeat/5, 2*t.Lease/5, MaxLag/3) }

// alignedTransport sends a leader's heartbeats on the [pause.Grid], so that all Raft groups share one wake-up. See
// DESIGN.md.
type alignedTransport struct {
	*transport.RaftTransport
	replica *Replica
}

// AppendEntries implements raft.Transport. It holds a heartbeat until it is due, and sends other requests immediately.
func (t alignedTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	r := t.replica
	<-r.opened
	if len(args.Entries) > 0 || args.PrevLogEntry > 0 {
		return r.appendWithRetries(id, target, args, resp)
	}
	last := t.FollowedAt(id)
	due := r.heartbeats.hold(last.Add(pause.AlignedFrom(last, r.cfg.Timeouts.heartbeatInterval())))
	if r.raft.State() != raft.Leader || r.raft.CurrentTerm() != args.Term {
		return raft.ErrNotLeader // The heartbeat would delay the election of a successor.
	}
	if err := t.RaftTransport.AppendEntries(id, target, args, resp); err != nil {
		return err
	}
	if due && resp.Success { // Otherwise the next heartbeat may not be held, and only the library's timer limits the rate.
		r.requestHeartbeats()
	}
	return nil
}

// requestHeartbeats makes Raft pass its next heartbeats to the transport now, so that its random timers do not fire.
// Unlike VerifyLeader, this never waits for Raft's main loop.
func (r *Replica) requestHeartbeats() {
	if err := r.fireHeartbeatTimers(); err != nil {
		r.log.Warn("failed to request heartbeats; waiting for Raft's timer", "error", err)
	}
}

// fireHeartbeatTimers makes a leader send its heartbeats now, and a follower check its last contact with a leader. Raft
// does both whenever the heartbeat timeout shrinks. The timeouts are unchanged afterward.
func (r *Replica) fireHeartbeatTimers() error {
	r.reloadMu.Lock()
	defer r.reloadMu.Unlock()
	current := r.raft.ReloadableConfig()
	longer := current
	longer.HeartbeatTimeout += time.Nanosecond
	longer.ElectionTimeout += time.Nanosecond
	return errors.Join(r.raft.ReloadConfig(longer), r.raft.ReloadConfig(current))
}

// heartbeatGate holds heartbeats until they are due, unless a caller is waiting for their responses.
type heartbeatGate struct {
	mu      sync.Mutex
	callers int           // number of callers that keep the gate open
	opened  chan struct{} // closed while callers is positive
}

func newHeartbeatGate() *heartbeatGate { return &heartbeatGate{opened: make(chan struct{})} }

// hold waits until the given time or until the gate is open. It reports whether that time has come.
func (g *heartbeatGate) hold(until time.Time) (due bool) {
	g.mu.Lock()
	opened := g.opened
	g.mu.Unlock()
	select {
	case <-time.After(time.Until(until)):
		return true
	case <-opened:
		return false
	}
}

// open releases the held heartbeats, and lets all others pass until done is called.
func (g *heartbeatGate) open() (done func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.callers++; g.callers == 1 {
		close(g.opened)
	}
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.callers--; g.callers == 0 {
			g.opened = make(chan struct{})
		}
	}
}
