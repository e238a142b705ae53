package transport

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// removalPollInterval is how often a request that is withheld checks the commit index.
const removalPollInterval = 5 * time.Millisecond

// withholdRemoval delays a request that contains its follower's own removal until that entry is committed. It returns
// raft.ErrNotLeader if this replica stops leading first, and the request must then not be sent.
//
// A replica that has its removal never campaigns, but it rejects every candidate with a shorter log. If it had the only
// copy after the leader's failure, it would block the election. See cluster/replica/DESIGN.md.
func (r *RaftTransport) withholdRemoval(follower raft.ServerID, a *raft.AppendEntriesRequest) error {
	index := removalIndex(follower, a)
	if index == 0 {
		return nil
	}
	for {
		// The index may be that of a successor's entry. Raft changes the term first, so the check must follow the read.
		committed := r.committedIndex()
		if m := r.member.Load(); m == nil || (*m).State() != raft.Leader || (*m).CurrentTerm() != a.Term {
			return raft.ErrNotLeader
		}
		if committed >= index {
			return nil
		}
		<-time.After(removalPollInterval)
	}
}

// removalIndex returns the index of the request's last configuration that lacks the follower, or 0 if there is none.
//
// It ignores the entries of earlier terms. Raft replicates only to the members of its latest configuration, so the
// follower was added after such an entry, and a new leader may need its response to commit anything.
func removalIndex(follower raft.ServerID, a *raft.AppendEntriesRequest) uint64 {
	isFollower := func(s raft.Server) bool { return s.ID == follower }
	for _, e := range slices.Backward(a.Entries) {
		if e.Type == raft.LogConfiguration && e.Term == a.Term && !slices.ContainsFunc(raft.DecodeConfiguration(e.Data).Servers, isFollower) {
			return e.Index
		}
	}
	return 0
}
