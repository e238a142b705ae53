package replica

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

const (
	// abstainTimeouts is for how many election timeouts a replica leaves the election to the others.
	abstainTimeouts = 5
	// deliveryTimeouts is for how many election timeouts StepDown waits for a voter to receive its request. That can take
	// four round trips on a new connection.
	deliveryTimeouts = 3
	// unreachableVoterStall is the stall after which gossip would have noticed that a voter is dead.
	unreachableVoterStall = 2 * fitness.StalledAfter
)

// StepDown makes the other voters elect a leader among themselves. Unlike a transfer, it needs neither Raft's main loop
// nor the replication of any entry, and it has the effect of a crash on the entries that are not committed.
//
// It returns ErrNoSuccessor unless the other voters have a quorum that is alive and not stuck too, because the election
// would then only add to the outage.
func (r *Replica) StepDown(ctx context.Context) error {
	others, err := r.successors()
	if err != nil {
		return err
	}
	others, ok := quorumWithout(others, r.cannotElect)
	if !ok {
		return fmt.Errorf("%s: %w", r.cfg.Group, ErrNoSuccessor)
	}
	// The successor cannot count on this replica's vote, so it needs the longest log among the others.
	slices.SortStableFunc(others, func(a, b raft.Server) int { return cmp.Compare(r.lagOf(a.ID), r.lagOf(b.ID)) })
	return r.Await(ctx, func(*raft.Raft) raft.Future {
		return future(func() error { return r.tryEachVoter(ctx, others, r.yieldTo) })
	})
}

// cannotElect reports whether a voter is dead, or stuck like this leader. A voter that only this leader cannot reach can
// still elect another one.
func (r *Replica) cannotElect(s raft.Server) bool {
	state, stall := r.fitnessOf(s.ID), r.stalledFor()
	alive := r.follows(s) || state.Known && stall >= unreachableVoterStall
	return !alive || state.SharesStall(stall)
}

// follows reports whether a voter has recently accepted this replica as its leader.
func (r *Replica) follows(s raft.Server) bool {
	return time.Since(r.transport.FollowedAt(s.ID)) <= 2*r.cfg.Timeouts.Heartbeat
}

// yieldTo tells a voter to start an election. The request has no term, so it would depose the winner of an earlier
// one. yieldTo therefore gives each request time to arrive, and skips a voter that no longer follows this leader.
func (r *Replica) yieldTo(ctx context.Context, s raft.Server) error {
	if !r.follows(s) {
		return fmt.Errorf("%s: replica %s does not follow this leader: %w", r.cfg.Group, s.ID, ErrNoSuccessor)
	}
	r.abstain()
	return r.sendTimeoutNow(ctx, s, deliveryTimeouts*r.cfg.Timeouts.Election)
}

// leadershipLost is called when this replica no longer leads. After a brief outage, it would usually win the election,
// and lose it again with the next outage. It therefore abstains if its node has already had a fault, or as soon as it
// is found to have one, provided that the others have a quorum. A transfer is no exception, because a sick leader often
// loses its lease while it attempts one.
func (r *Replica) leadershipLost() {
	others, err := r.otherVoters()
	if err != nil {
		return
	}
	_, ok := quorumWithout(others, func(s raft.Server) bool {
		state := r.fitnessOf(s.ID)
		return !state.Known || !state.Fit()
	})
	if !ok {
		return
	}
	if r.fitnessOf(raft.ServerID(r.cfg.ID)).Fit() {
		r.abstainIfUnfitUntil.Store(r.abstentionEnd())
	} else {
		r.abstain()
	}
}

// fitnessOf returns what a replica's node has announced.
func (r *Replica) fitnessOf(id raft.ServerID) fitness.State {
	if r.cfg.Fitness == nil {
		return fitness.State{}
	}
	return r.cfg.Fitness(nodeOf(id))
}

// quorumWithout removes the excluded voters from others, and reports whether the rest is a quorum without this replica.
func quorumWithout(others []raft.Server, excluded func(raft.Server) bool) (rest []raft.Server, ok bool) {
	voters := len(others) + 1
	rest = slices.DeleteFunc(others, excluded)
	return rest, len(rest) > voters/2
}

func (r *Replica) abstain() { r.abstainUntil.Store(r.abstentionEnd()) }

func (r *Replica) abstentionEnd() *time.Time {
	return new(time.Now().Add(abstainTimeouts * r.cfg.Timeouts.Election))
}

func (r *Replica) abstains() bool {
	lasts := func(until *time.Time) bool { return until != nil && time.Now().Before(*until) }
	return lasts(r.abstainUntil.Load()) || lasts(r.abstainIfUnfitUntil.Load()) && r.fitnessOf(raft.ServerID(r.cfg.ID)).Faults != 0
}

// RequestPreVote implements raft.WithPreVote. A replica that has stepped down has the longest log, and would win again if
// the first election fails. For a while, its requests therefore count as rejected. So do those of a replica that has
// seen its removal and campaigns because of a late transfer, since nothing would depose it after it has won.
func (t alignedTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	<-t.replica.opened
	if t.replica.abstains() || !t.replica.isVoter() {
		*resp = raft.RequestPreVoteResponse{}
		return nil
	}
	return t.RaftTransport.RequestPreVote(id, target, args, resp)
}
