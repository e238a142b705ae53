package replica

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// HoldsLease reports whether a quorum acknowledged this leader so recently that no other leader can have been elected.
// Raft checks its own lease only periodically, so a paused process briefly believes that it is still the leader when it
// resumes.
func (r *Replica) HoldsLease() bool {
	if at := r.cachedFollowedAt.Load(); at != nil && time.Since(*at) < r.cfg.Timeouts.Heartbeat {
		return true
	}
	at := r.followedAt()
	r.cachedFollowedAt.Store(&at)
	return time.Since(at) < r.cfg.Timeouts.Heartbeat
}

// ConfirmLeader returns nil if a quorum of voters acknowledges this replica as the leader after the call starts. The
// replica itself counts toward the quorum. The library's VerifyLeader alone is not enough, because it also counts the
// responses of non-voters.
func (r *Replica) ConfirmLeader(ctx context.Context) error {
	start := time.Now()
	defer r.heartbeats.open()()
	if err := r.Await(ctx, func(rf *raft.Raft) raft.Future { return rf.VerifyLeader() }); err != nil {
		return err
	}
	return r.poll(ctx, func() bool { return !r.followedAt().Before(start) })
}

// followedAt returns the latest time at which a quorum of voters is known to have accepted this replica as the leader.
func (r *Replica) followedAt() time.Time {
	others, err := r.otherVoters()
	if err != nil {
		return time.Time{}
	}
	if len(others) == 0 {
		return time.Now()
	}
	times := make([]time.Time, len(others))
	for i, s := range others {
		times[i] = r.transport.FollowedAt(s.ID)
	}
	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	return times[(len(times)-1)/2]
}
