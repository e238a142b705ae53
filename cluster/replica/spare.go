package replica

import (
	"slices"

	"github.com/hashicorp/raft"
)

// mayDefer implements transport.RaftConfig.MayDefer. The target of a transfer needs every entry to win its election, and
// a slow write may be about to cause a transfer; see stepDownStalled.
func (r *Replica) mayDefer(data []byte) bool {
	return r.cfg.isLeaderOnly(data) && r.transfersInFlight.Load() == 0 && r.store.CurrentWriteDuration() < r.cfg.Timeouts.Lease
}

// isQuorum implements transport.RaftConfig.IsQuorum.
func (r *Replica) isQuorum(followers []raft.ServerID) bool {
	select {
	case <-r.opened:
	default:
		return false
	}
	voters, votes := 0, 0
	for _, s := range r.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if voters++; string(s.ID) == r.cfg.ID || slices.Contains(followers, s.ID) {
			votes++
		}
	}
	return 2*votes > voters
}
