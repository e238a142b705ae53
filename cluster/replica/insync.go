package replica

import (
	"time"

	"github.com/hashicorp/raft"
)

// MaxLag is how long a replica may lack a committed entry and still count as in sync, like Kafka's
// replica.lag.time.max.ms. Writes wait for a quorum and not for all in-sync replicas, so the limit can be much shorter
// than Kafka's.
const MaxLag = 5 * time.Second

// InSync returns the ids of the in-sync replicas: this replica, and each voter that has persisted every entry that was
// committed MaxLag ago. It returns nil unless this replica is the leader.
func (r *Replica) InSync() []string {
	term := r.raft.CurrentTerm()
	if !r.IsLeader() {
		return nil
	}
	ids := []string{r.cfg.ID}
	for _, s := range r.committedConfiguration().servers {
		if string(s.ID) != r.cfg.ID && s.Suffrage == raft.Voter && time.Since(r.transport.CaughtUpAt(s.ID, term)) <= MaxLag {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// FollowerLag returns, by node id, how many log entries each follower lacked in its last response. It returns nil
// unless this replica is the leader. A follower that has not responded in this term is assumed to lack the whole log.
// If a node has two replicas during a replacement, the larger lag is reported.
func (r *Replica) FollowerLag() map[string]uint64 {
	if !r.IsLeader() {
		return nil
	}
	future := r.raft.GetConfiguration()
	if future.Error() != nil {
		return nil // Raft is shutting down.
	}
	lag := make(map[string]uint64)
	for _, s := range future.Configuration().Servers {
		if string(s.ID) == r.cfg.ID {
			continue
		}
		node := nodeOf(s.ID)
		lag[node] = max(lag[node], r.lagOf(s.ID))
	}
	return lag
}

// lagOf returns how many entries of this replica's log another replica lacks.
func (r *Replica) lagOf(id raft.ServerID) uint64 {
	last := r.raft.LastIndex()
	followerIndex, responded := r.transport.LastLog(id)
	if !responded {
		followerIndex = max(r.FirstIndex(), 1) - 1
	}
	if followerIndex >= last {
		return 0
	}
	return last - followerIndex
}
