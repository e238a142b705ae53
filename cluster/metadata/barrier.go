package metadata

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
)

// readRounds lets concurrent Barrier calls share one read-index request to the leader. A caller always joins the next
// round. It must not join a round in flight, whose index may predate the call.
type readRounds struct {
	wake chan struct{} // capacity 1; signals that there is a next round

	mu   sync.Mutex
	next *readRound // guarded by mu; nil when no caller is waiting
}

type readRound struct {
	done  chan struct{}
	index uint64 // valid once done is closed
	err   error  // valid once done is closed
}

// join returns the next round, which has not started yet.
func (rs *readRounds) join() *readRound {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.next == nil {
		rs.next = &readRound{done: make(chan struct{})}
		select {
		case rs.wake <- struct{}{}:
		default: // A signal is already pending.
		}
	}
	return rs.next
}

// take removes and returns the next round, or nil if no caller is waiting.
func (rs *readRounds) take() *readRound {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.next
	rs.next = nil
	return r
}

// Barrier waits until View includes every command that was committed before the call. It works on any node, and retries
// until ctx is done.
func (g *Group) Barrier(ctx context.Context) error { return g.retry(ctx, g.barrierOnce) }

func (g *Group) barrierOnce(ctx context.Context) error {
	r := g.rounds.join()
	select {
	case <-r.done:
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrNoLeader, ctx.Err())
	}
	if r.err != nil {
		return r.err
	}
	if err := g.WaitApplied(ctx, r.index); err != nil {
		return fmt.Errorf("%w: wait for the read index to be applied: %w", ErrNoLeader, err)
	}
	return nil
}

func (g *Group) runRounds(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.rounds.wake:
		}
		r := g.rounds.take()
		if r == nil {
			continue
		}
		attemptCtx, cancel := g.attemptContext(ctx)
		r.index, r.err = g.readIndexOnce(attemptCtx)
		cancel()
		close(r.done)
	}
}

// readIndexOnce requests a read index from the current leader. A read changes nothing, so every failure is classified
// as outcomeNotWritten.
func (g *Group) readIndexOnce(ctx context.Context) (uint64, error) {
	if g.IsLeader() {
		index, err := g.ReadIndexLocal(ctx)
		if err != nil {
			return 0, fmt.Errorf("%w: %w", ErrNoLeader, err)
		}
		return index, nil
	}
	client, err := g.leaderClient()
	if err != nil {
		return 0, err
	}
	resp, err := client.ReadMetadataIndex(ctx, &nodev1.ReadMetadataIndexRequest{})
	if err != nil {
		return 0, fmt.Errorf("%w: request read index from the metadata leader: %w", ErrNoLeader, err)
	}
	return resp.GetIndex(), nil
}

// ReadIndexLocal returns an index that covers all commands committed before the call. It returns ErrNotLeader unless
// this replica is the leader. The index is not stale, because the leader has applied a barrier in its own term and
// confirms its leadership with a quorum after it reads the index.
func (g *Group) ReadIndexLocal(ctx context.Context) (uint64, error) {
	term, err := g.ensureBarrier(ctx)
	if err != nil {
		return 0, err
	}
	index := g.View().Index()
	if err := g.replica.ConfirmLeader(ctx); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	if g.replica.Raft().CurrentTerm() != term {
		return 0, fmt.Errorf("%w: the term changed", ErrNotLeader)
	}
	return index, nil
}

// ensureBarrier waits until this leader has applied everything that earlier leaders committed, and returns its term. A
// Raft barrier completes when the FSM has applied all preceding entries.
func (g *Group) ensureBarrier(ctx context.Context) (uint64, error) {
	r := g.replica.Raft()
	term := r.CurrentTerm()
	if !g.IsLeader() {
		return 0, ErrNotLeader
	}
	if g.barrierTerm.Load() == term {
		return term, nil
	}
	if err := g.await(ctx, func(rf *raft.Raft) raft.Future { return rf.Barrier(enqueueTimeout) }); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	g.barrierTerm.Store(term)
	return term, nil
}
