package replica

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	minAppendBackoff = 10 * time.Millisecond
	maxAppendBackoff = 250 * time.Millisecond
	// appendWarningInterval is the shortest time between two warnings about the same request.
	appendWarningInterval = 10 * time.Second
)

// appendWithRetries sends a request until the follower responds, or until Raft no longer replicates to it. If Raft saw
// the failures, its backoff would grow to ten seconds, and nothing interrupts that wait when the follower returns.
func (r *Replica) appendWithRetries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	var warnedAt time.Time
	for backoff := minAppendBackoff; ; backoff = min(2*backoff, maxAppendBackoff) {
		err := r.transport.AppendEntries(id, target, args, resp)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(backoff):
		case <-r.closing:
			return err
		}
		if !r.replicatesTo(id, target, args.Term) {
			return err
		}
		if !isExpected(err) && time.Since(warnedAt) >= appendWarningInterval {
			warnedAt = time.Now()
			r.log.Warn("failed to send entries to a follower; retrying", "follower", string(id), "error", err)
		}
	}
}

// replicatesTo reports whether Raft leads in the given term, and has the server in its latest configuration.
func (r *Replica) replicatesTo(id raft.ServerID, target raft.ServerAddress, term uint64) bool {
	return r.raft.State() == raft.Leader && r.raft.CurrentTerm() == term &&
		slices.ContainsFunc(r.raft.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id && s.Address == target })
}
