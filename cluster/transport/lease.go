package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// grant is a follower's part of a leader's lease.
type grant struct {
	term   uint64
	sentAt time.Time // when the leader sent the newest request that restarted the follower's election timer
}

// grantsLease reports whether the request has restarted the follower's election timer. Raft sets NoRetryBackoff only in
// a rejection, so interceptHeartbeat can use it to mark a heartbeat that Raft has not seen.
func grantsLease(resp *raft.AppendEntriesResponse) bool { return resp.Success && !resp.NoRetryBackoff }

// recordGrant records a follower's response to any AppendEntries request of the given term.
func (r *RaftTransport) recordGrant(id raft.ServerID, term uint64, sentAt time.Time, resp *raft.AppendEntriesResponse) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch last := r.grants[id]; {
	case resp.Term > term && term >= last.term:
		delete(r.grants, id)
	case grantsLease(resp) && (term > last.term || term == last.term && sentAt.After(last.sentAt)):
		if r.grants == nil {
			r.grants = make(map[raft.ServerID]grant)
		}
		r.grants[id] = grant{term: term, sentAt: sentAt}
	}
}

// GrantedAt returns the time from which this replica, as the leader of the given term, may count a follower toward its
// lease. It is zero if the follower has accepted no request of that term.
func (r *RaftTransport) GrantedAt(id raft.ServerID, term uint64) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.grants[id]; g.term == term {
		return g.sentAt
	}
	return time.Time{}
}
