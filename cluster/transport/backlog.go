package transport

import (
	"slices"

	"github.com/hashicorp/raft"
)

// BatchEntries must be Raft's MaxAppendEntries. A request with that many entries shows that its follower may have a
// backlog. Raft would send one batch for each round trip, or in a pipeline for each proposal or commit timeout, so the
// transport reads the backlog from the log itself. Raft continues after the last entry that the transport leaves in the
// request.
//
// A higher limit would not do, because Raft loads a whole batch into memory, however large its entries are.
const BatchEntries = 64

// backlogBytes is the size of the requests with which a pipeline sends a backlog. It limits the memory that a slow
// follower occupies on its leader.
const backlogBytes = 1 << 20

// backlogEnd returns the index up to which the transport may add entries to a request of Raft, or 0 if Raft has left
// none out. Raft makes another request for any entry that is appended later.
func (r *RaftTransport) backlogEnd(a *raft.AppendEntriesRequest) uint64 {
	if m := r.member.Load(); m != nil && len(a.Entries) >= BatchEntries {
		return (*m).LastIndex()
	}
	return 0
}

// addBacklog appends the log's next entries to a request, up to index end or until the request has reached the given size.
func (r *RaftTransport) addBacklog(a *raft.AppendEntriesRequest, end uint64, bytes int) {
	entries := slices.Clip(a.Entries)
	bytes -= dataBytes(entries)
	for index := lastIndex(a) + 1; index <= end && bytes > 0 && len(entries) < maxEntries; index++ {
		l := new(raft.Log)
		if r.cfg.Log.GetLog(index, l) != nil {
			break // Raft gets the same error, and sends a snapshot.
		}
		entries, bytes = append(entries, l), bytes-len(l.Data)
	}
	// In a later term, the log may hold a successor's entries, which do not continue the ones that this leader has sent.
	// Raft changes the term before the log, so the check must follow the reads.
	if len(entries) > len(a.Entries) && r.currentTerm() == a.Term {
		a.Entries = entries
	}
}

// advance turns a request with entries into the one that follows it.
func advance(a *raft.AppendEntriesRequest, entries []*raft.Log) {
	last := a.Entries[len(a.Entries)-1]
	a.PrevLogEntry, a.PrevLogTerm, a.Entries = last.Index, last.Term, entries
}

// splitEntries returns the leading entries that fit in limit bytes (at least one), and the rest.
func splitEntries(entries []*raft.Log, limit int) (first, rest []*raft.Log) {
	for i, e := range entries {
		if limit -= len(e.Data); i > 0 && limit < 0 {
			return slices.Clone(entries[:i]), entries[i:] // A request that waits must not keep the rest in memory.
		}
	}
	return entries, nil
}

func lastIndex(a *raft.AppendEntriesRequest) uint64 { return a.PrevLogEntry + uint64(len(a.Entries)) }

func dataBytes(entries []*raft.Log) (n int) {
	for _, e := range entries {
		n += len(e.Data)
	}
	return n
}
