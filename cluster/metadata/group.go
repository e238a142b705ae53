package metadata

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
)

// leaderContactTimeout is how long a follower stays ready without hearing from its leader, even if Raft still reports a
// leader.
const leaderContactTimeout = 4 * time.Second

// Group is this node's replica of the metadata group. Its methods are safe for concurrent use. Barrier works only while
// Run is running.
type Group struct {
	cfg     Config
	fsm     *adapter
	replica *replica.Replica

	rounds   readRounds
	caughtUp atomic.Bool // set once everything committed before startup is applied

	barrierTerm atomic.Uint64 // the term in which this leader last applied a barrier

	closeOnce sync.Once
	closed    chan struct{}
	closeErr  error
}

// Open verifies the replica's files and starts it. If they are missing or corrupt, it returns the error from
// replica.Open.
func Open(cfg Config) (*Group, error) {
	cfg.setDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	g := &Group{cfg: cfg, fsm: newAdapter(cfg.Fatal), closed: make(chan struct{})}
	g.rounds.wake = make(chan struct{}, 1)
	rc := cfg.Replica
	rc.FSM = g.fsm
	rc.VerifySnapshot = func(r io.Reader) error { return new(fsm.State).Restore(r) }
	rc.Fatal = cfg.Fatal
	rc.RetainBytes = retainBytes
	r, err := replica.Open(rc)
	if err != nil {
		return nil, fmt.Errorf("open metadata replica %s: %w", rc.ID, err)
	}
	g.replica = r
	return g, nil
}

// Run serves Barrier calls, applies a barrier after each election that this node wins, and takes snapshots. It returns
// nil when ctx is done.
func (g *Group) Run(ctx context.Context) error {
	eg, ctx := errgroup.WithContext(ctx)
	eg.Go(func() error { g.runRounds(ctx); return nil })
	eg.Go(func() error { g.runCatchUp(ctx); return nil })
	eg.Go(func() error { g.runLeadership(ctx); return nil })
	eg.Go(func() error { g.runCheckpoints(ctx); return nil })
	return eg.Wait()
}

// Close stops the replica and closes its files. It is idempotent. Concurrent calls wait for the first call and return
// its error.
func (g *Group) Close() error {
	g.closeOnce.Do(func() {
		close(g.closed)
		g.closeErr = g.replica.Close()
	})
	return g.closeErr
}

// Replica returns the underlying Raft replica, which handles membership changes and leader transfers.
func (g *Group) Replica() *replica.Replica { return g.replica }

// View returns the state that this node has applied. The View is immutable.
func (g *Group) View() *fsm.View { return g.fsm.view.Load() }

// Watch returns a channel that is closed when View or the group's members change after the call.
func (g *Group) Watch() <-chan struct{} { return g.fsm.watch() }

// WaitApplied waits until the command at index, and all before it, are in View.
// The index comes from Propose, ProposeLocal or ReadIndexLocal.
func (g *Group) WaitApplied(ctx context.Context, index uint64) error {
	for {
		changed := g.fsm.watch()
		if g.View().Index() >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-g.closed:
			return ErrClosed
		}
	}
}

// Leader returns the id of the node that this node believes to be the metadata leader.
func (g *Group) Leader() (nodeID string, ok bool) {
	id, ok := g.replica.Leader()
	return fsm.NodeOf(id), ok
}

// IsLeader reports whether this replica believes that it is the leader.
func (g *Group) IsLeader() bool { return g.replica.IsLeader() }

// Ready returns nil if this node has recently heard from a leader and has applied everything that was committed before
// the node started. Otherwise it returns an error that says why the node is not ready. It does not block.
func (g *Group) Ready() error {
	if _, ok := g.Leader(); !ok {
		return ErrNoLeader
	}
	r := g.replica.Raft()
	if !g.IsLeader() && time.Since(r.LastContact()) > leaderContactTimeout {
		return fmt.Errorf("%w: no contact with the leader for %s", ErrNoLeader, leaderContactTimeout)
	}
	if !g.caughtUp.Load() {
		return errors.New("this node has not caught up with the metadata log yet")
	}
	return nil
}

// CaughtUp reports whether this node has applied everything that was committed before it started.
func (g *Group) CaughtUp() bool { return g.caughtUp.Load() }

// CurrentAt returns when this node last led the group or heard from its leader. It returns the zero time if the node
// has not caught up since it started.
func (g *Group) CurrentAt() time.Time {
	switch {
	case !g.CaughtUp():
		return time.Time{}
	case g.IsLeader():
		return time.Now()
	default:
		return g.replica.Raft().LastContact()
	}
}

// runCatchUp waits for one barrier, after which the node can become ready.
func (g *Group) runCatchUp(ctx context.Context) {
	if err := g.Barrier(ctx); err == nil {
		g.caughtUp.Store(true)
	}
}

// runLeadership applies a barrier as soon as this node becomes the leader, so that the first read does not have to wait
// for it.
func (g *Group) runLeadership(ctx context.Context) {
	ch := make(chan raft.Observation, 1)
	obs := raft.NewObserver(ch, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	g.replica.Raft().RegisterObserver(obs)
	defer g.replica.Raft().DeregisterObserver(obs)
	for {
		if g.IsLeader() {
			if _, err := g.ensureBarrier(ctx); err != nil {
				g.cfg.Logger.Debug("failed to apply a barrier as the new leader", "error", err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-ch:
		}
	}
}
