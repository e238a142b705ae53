package replica

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// leasePollInterval is how often AwaitLease checks for a renewal.
const leasePollInterval = 5 * time.Millisecond

// lease records that a quorum of voters restarted their election timers at or after start, for the leader of a term.
type lease struct {
	term  uint64
	start time.Time
}

// HoldsLease reports whether a quorum acknowledged this leader so recently that no other leader can have been elected.
// Raft checks its own lease only periodically, so a paused process briefly believes that it is still the leader when it
// resumes.
func (r *Replica) HoldsLease() bool { return r.leaseAge() < r.cfg.Timeouts.Lease }

// AwaitLease reports whether this replica is the leader and holds the lease. If the lease has just expired, it waits for
// the renewal, for at most the lease timeout. The lease counts from a request and Raft's own from the response, so a
// slow link or a short pause leaves gaps in the lease of a leader that keeps its quorum.
func (r *Replica) AwaitLease() bool {
	timeout := r.cfg.Timeouts.Lease
	for waited := time.Duration(0); r.IsLeader(); waited += leasePollInterval {
		if age := r.leaseAge(); age < timeout || age >= 2*timeout || waited >= timeout {
			return age < timeout
		}
		<-time.After(leasePollInterval)
	}
	return false
}

// RenewsLease is like HoldsLease, but ignores the gaps that AwaitLease waits out. It is for reports, and never for serving
// a request.
func (r *Replica) RenewsLease() bool { return r.leaseAge() < 2*r.cfg.Timeouts.Lease }

// leaseAge returns the age of the lease. It checks for a renewal only once the cached lease has expired.
func (r *Replica) leaseAge() time.Duration {
	term := r.raft.CurrentTerm()
	if l := r.lease.Load(); l != nil && l.term == term {
		if age := time.Since(l.start); age < r.cfg.Timeouts.Lease {
			return age
		}
	}
	start := r.quorumTime(func(id raft.ServerID) time.Time { return r.transport.GrantedAt(id, term) })
	r.lease.Store(&lease{term: term, start: start})
	return time.Since(start)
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
func (r *Replica) followedAt() time.Time { return r.quorumTime(r.transport.FollowedAt) }

// quorumTime returns the latest time that a quorum of voters has reached. This replica's own time is the present.
func (r *Replica) quorumTime(timeOf func(raft.ServerID) time.Time) time.Time {
	others, err := r.otherVoters()
	if err != nil {
		return time.Time{}
	}
	if len(others) == 0 {
		return time.Now()
	}
	times := make([]time.Time, len(others))
	for i, s := range others {
		times[i] = timeOf(s.ID)
	}
	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	return times[(len(times)-1)/2]
}
