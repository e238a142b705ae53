package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// pollInterval is how often poll checks its condition.
const pollInterval = time.Millisecond

// TransferTo transfers leadership to the given replica. It must be called on the leader. A nil error means that this
// replica has stepped down.
func (r *Replica) TransferTo(ctx context.Context, replicaID string) error {
	others, err := r.otherVoters()
	if err != nil {
		return err
	}
	for _, s := range others {
		if string(s.ID) == replicaID {
			return r.transfer(ctx, s)
		}
	}
	return fmt.Errorf("%s, voter %s: %w", r.cfg.Group, replicaID, ErrNoServer)
}

// HandOver transfers leadership to the best successor, and tries the other voters if that fails. It does nothing if
// this replica is not the leader.
func (r *Replica) HandOver(ctx context.Context) error {
	if !r.IsLeader() {
		return nil
	}
	others, err := r.successors()
	if err != nil {
		return err
	}
	return r.tryEachVoter(ctx, others, r.transfer)
}

// tryEachVoter calls try for each of the other voters in turn, until this replica is no longer the leader.
func (r *Replica) tryEachVoter(ctx context.Context, others []raft.Server, try func(context.Context, raft.Server) error) error {
	err := fmt.Errorf("%s: %w", r.cfg.Group, ErrNoSuccessor)
	for _, s := range others {
		if err = try(ctx, s); err == nil || !r.IsLeader() {
			return nil
		}
		if ctx.Err() != nil {
			return err
		}
	}
	return err
}

// otherVoters returns the voters other than this replica.
func (r *Replica) otherVoters() ([]raft.Server, error) {
	conf := r.raft.GetConfiguration()
	if err := conf.Error(); err != nil {
		return nil, fromRaft(err)
	}
	return slices.DeleteFunc(slices.Clone(conf.Configuration().Servers), func(s raft.Server) bool {
		return s.Suffrage != raft.Voter || string(s.ID) == r.cfg.ID
	}), nil
}

// successors returns the other voters, ordered by Config.SuccessorRank and then by their lag.
func (r *Replica) successors() ([]raft.Server, error) {
	others, err := r.otherVoters()
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(others, func(a, b raft.Server) int { return cmp.Compare(r.lagOf(a.ID), r.lagOf(b.ID)) })
	if rank := r.cfg.SuccessorRank; rank != nil {
		slices.SortStableFunc(others, func(a, b raft.Server) int { return cmp.Compare(rank(string(a.ID)), rank(string(b.ID))) })
	}
	return others, nil
}

func (r *Replica) transfer(ctx context.Context, to raft.Server) error {
	r.transfersInFlight.Add(1)
	defer r.transfersInFlight.Add(-1)
	err := raft.ErrLeadershipTransferInProgress
	if r.recordTransfer(to.ID) {
		err = r.Await(ctx, func(rf *raft.Raft) raft.Future { return rf.LeadershipTransferToServer(to.ID, to.Address) })
	}
	// hashicorp/raft also returns this error while a failed transfer is still waiting for a response.
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		err = r.Await(ctx, func(rf *raft.Raft) raft.Future { return future(func() error { return r.callElection(ctx, rf, to) }) })
	}
	if err != nil {
		return fmt.Errorf("transfer leadership of %s: %w", r.cfg.Group, fromRaft(err))
	}
	return nil
}

// recordTransfer records a transfer to a server, and reports whether it is the first to that server in the current
// term.
//
// Only the first transfer uses the implementation in hashicorp/raft, which has a bug. After a transfer has timed out,
// the next one can block forever if the leader steps down during it. Raft then rejects all entries, even after this
// replica is reelected (https://github.com/hashicorp/raft/issues/696).
func (r *Replica) recordTransfer(to raft.ServerID) bool {
	term := r.raft.CurrentTerm()
	r.transfersMu.Lock()
	defer r.transfersMu.Unlock()
	r.transferredAt = time.Now()
	if last, ok := r.transfers[to]; ok && last == term {
		return false
	}
	if r.transfers == nil {
		r.transfers = make(map[raft.ServerID]uint64)
	}
	r.transfers[to] = term
	return true
}

// lateTransferWindow is how long a transfer that has timed out may still take effect, on a slow or paused target.
const lateTransferWindow = 30 * time.Second

// transferredIn reports whether this replica has recently started a transfer in a term.
func (r *Replica) transferredIn(term uint64) bool {
	r.transfersMu.Lock()
	defer r.transfersMu.Unlock()
	return time.Since(r.transferredAt) < lateTransferWindow && slices.Contains(slices.Collect(maps.Values(r.transfers)), term)
}

// callElection tells another server to start an election, and waits until this replica is no longer the leader. Unlike
// the library's transfer, it does not block new entries, so the target may fall behind and lose the election. It fails
// early if the target does not catch up within an election timeout.
func (r *Replica) callElection(ctx context.Context, rf *raft.Raft, to raft.Server) error {
	defer r.heartbeats.open()() // Their responses report the target's last index.
	targetIndex, last := uint64(0), rf.LastIndex()
	err := r.poll(ctx, func() bool {
		targetIndex, _ = r.transport.LastLog(to.ID)
		return targetIndex >= last || !r.IsLeader()
	})
	if err != nil {
		return fmt.Errorf("replica %s is at index %d and has not caught up to index %d: %w", to.ID, targetIndex, last, err)
	}
	return r.sendTimeoutNow(ctx, to, 0)
}

// sendTimeoutNow tells another server to start an election, and waits until this replica is no longer the leader. It
// allows one election timeout for that, after waiting up to delivery for the response.
func (r *Replica) sendTimeoutNow(ctx context.Context, to raft.Server, delivery time.Duration) (err error) {
	if !r.IsLeader() {
		return raft.ErrNotLeader
	}
	sent := make(chan error, 1)
	r.calls.Go(func() { //nolint:contextcheck // Raft's transport interface takes no context
		sent <- r.transport.TimeoutNow(to.ID, to.Address, &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(r.cfg.ID),
			Addr: r.transport.EncodePeer(raft.ServerID(r.cfg.ID), raft.ServerAddress(r.cfg.Addr)),
		}}, &raft.TimeoutNowResponse{})
	})
	_ = pollFor(ctx, delivery, func() bool { return len(sent) > 0 || !r.IsLeader() }) // The next wait reports the failure.
	waitErr := r.poll(ctx, func() bool {
		select {
		case err = <-sent:
		default:
		}
		return err != nil || !r.IsLeader()
	})
	if waitErr != nil {
		return fmt.Errorf("replica %s was told to start an election but has not won it: %w", to.ID, waitErr)
	}
	return err
}

// poll waits until fn returns true, for at most an election timeout.
func (r *Replica) poll(ctx context.Context, fn func() bool) error {
	return pollFor(ctx, r.cfg.Timeouts.Election, fn)
}

func pollFor(ctx context.Context, timeout time.Duration, fn func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for !fn() {
		if err := pause.For(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

// future is a raft.Future that runs its function when Error is called.
type future func() error

// Error implements raft.Future.
func (f future) Error() error { return f() }
