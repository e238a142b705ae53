package replica

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// probeTimeout limits the attempt to reach the leader.
	probeTimeout = 500 * time.Millisecond
	// fastElectionPeriods is how long the shortened timeouts stay in effect, as a multiple of the heartbeat timeout.
	fastElectionPeriods = 4
	preVotePollInterval = 10 * time.Millisecond
)

// connectionLost is called when another replica has closed a connection to this one.
func (r *Replica) connectionLost() {
	select {
	case r.connLost <- struct{}{}:
	default:
	}
}

// runFastFailover speeds up failover, and runs until Close. A leader that closes a connection and is unreachable is
// presumed dead. Its followers then start an election after the lease timeout instead of the longer heartbeat timeout.
// A wrong guess is harmless, because a live leader keeps sending heartbeats.
func (r *Replica) runFastFailover() {
	t := r.cfg.Timeouts
	// Raft checks its last contact with the leader immediately when the heartbeat timeout shrinks. Otherwise the check
	// can be up to a whole timeout late. The extra nanosecond lets the timeout shrink once more when the lease expires.
	almostLease := t.Lease + time.Nanosecond
	var (
		deadLeader                    raft.ServerID // the leader whose lease is running out
		leaseExpired, fastPeriodEnded <-chan time.Time
	)
	for {
		select {
		case <-r.closing:
			return
		case <-r.connLost:
			addr, id := r.raft.LeaderWithID()
			if id == "" || id == deadLeader || string(id) == r.cfg.ID || r.transport.CanReach(id, addr, probeTimeout) {
				continue
			}
			r.setTimeouts(almostLease, almostLease)
			deadLeader, fastPeriodEnded = id, time.After(fastElectionPeriods*t.Heartbeat)
			leaseExpired = time.After(t.Lease + rand.N(t.Lease/3)) // Jitter avoids split votes.
		case <-leaseExpired:
			r.setTimeouts(t.Lease, almostLease)
			deadLeader = ""
		case <-fastPeriodEnded:
			r.setTimeouts(t.Heartbeat, t.Election)
			deadLeader, leaseExpired = "", nil
		}
	}
}

// delayPreVote holds back the request of a candidate with a longer log until this follower has either heard from its leader
// or given up on it. Raft rejects every candidate before that. If the leader is dead, the candidate would in turn reject this
// replica for its shorter log, and both would wait for another election timeout.
func (r *Replica) delayPreVote(req *raft.RequestPreVoteRequest) {
	for arrived := time.Now(); time.Since(arrived) < 2*r.cfg.Timeouts.Election; { // By then, the candidate has asked again.
		_, leader := r.raft.LeaderWithID()
		if leader == "" || string(leader) == string(req.ID) || r.raft.State() != raft.Follower ||
			req.LastLogIndex <= r.raft.LastIndex() || r.raft.LastContact().After(arrived) {
			return
		}
		select {
		case <-time.After(preVotePollInterval):
		case <-r.closing:
			return
		}
	}
}

// candidateID makes Raft consider every candidate, by giving it the ID of a known voter.
//
// The library rejects a candidate that is not a voter in this replica's configuration. But that configuration may be
// the outdated one. If a new voter has the longest log when the leader fails, it votes for nobody else, and a replica
// that has missed its promotion would never vote for it, so the group would stay without a leader although a quorum is
// alive. Section 4.1 of Ongaro's dissertation therefore grants votes regardless of the configuration. The library
// uses the ID only for this check, and records a vote by the candidate's address.
//
// Without the check, the pre-vote must keep removed replicas out. A replica that has missed its committed removal
// loses it, because its log is older. One that has seen its removal abstains. The target of a late transfer skips
// the pre-vote once, so that request keeps its ID, and only a voter that has missed the removal considers it.
func (r *Replica) candidateID(id []byte) []byte {
	for _, s := range r.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			return []byte(s.ID)
		}
	}
	return id
}

// isVoter reports whether this replica is a voter in its own latest configuration.
func (r *Replica) isVoter() bool {
	return slices.ContainsFunc(r.raft.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
		return s.Suffrage == raft.Voter && string(s.ID) == r.cfg.ID
	})
}

func (r *Replica) setTimeouts(heartbeat, election time.Duration) {
	err := r.reload(func(rc *raft.ReloadableConfig) { rc.HeartbeatTimeout, rc.ElectionTimeout = heartbeat, election })
	if err != nil {
		r.log.Warn("failed to change the Raft timeouts", "heartbeat", heartbeat, "election", election, "error", err)
	}
}
