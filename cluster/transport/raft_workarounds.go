package transport

import (
	"io"

	"github.com/hashicorp/raft"
)

// normalizeAppend rewrites an AppendEntries request to work around two deviations of hashicorp/raft from the Raft
// paper.
//
// It limits the commit index to the last entry that the request proves to match the leader's log. The library limits
// the commit index only to the end of the local log, which may still hold entries from an earlier leader.
//
// It also removes entries that this replica has already applied. The leader resends such entries if a response was
// lost. They are committed, so they are known to match the leader's log. The library would look them up in the local
// log and reject the request if they were truncated. The leader would then back up, entry by entry, and send a snapshot
// that is older than this replica's state.
func (r *RaftTransport) normalizeAppend(a *raft.AppendEntriesRequest) {
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
	if applied := (*r.member.Load()).AppliedIndex(); a.PrevLogEntry <= applied {
		a.Entries = a.Entries[min(applied-a.PrevLogEntry, uint64(len(a.Entries))):]
		a.PrevLogEntry, a.PrevLogTerm = 0, 0 // Skip the consistency check.
	}
}

// handleAppend passes an AppendEntries request to Raft.
func (r *RaftTransport) handleAppend(rpc raft.RPC, a *raft.AppendEntriesRequest) (c handledRPC, err error) {
	if n := len(a.Entries); n > 0 {
		c.ackIndex = a.Entries[n-1].Index
	}
	if err := r.lockAppends(); err != nil {
		return handledRPC{}, err
	}
	defer r.appendMu.Unlock()
	r.normalizeAppend(a)
	c.response, err = r.dispatch(rpc, r.queue)
	return c, err
}

// handleInstallSnapshot passes a snapshot to Raft, unless the log already contains the snapshot's last entry. Raft
// would install even that snapshot and delete the whole log, including acknowledged entries after the snapshot, and
// then continue as if it still had them (https://github.com/hashicorp/raft/issues/697).
func (r *RaftTransport) handleInstallSnapshot(rpc raft.RPC, s *raft.InstallSnapshotRequest) (handledRPC, error) {
	if err := r.lockAppends(); err != nil {
		return handledRPC{}, err
	}
	resp, err := r.respondIfCovered(s)
	if err == nil && resp == nil {
		defer r.appendMu.Unlock()
		response, err := r.installVerified(rpc, s.Size)
		return handledRPC{response: response}, err
	}
	r.appendMu.Unlock()
	if err != nil {
		return handledRPC{}, err
	}
	r.cfg.Logger.Info("skipping the leader's snapshot because the log already contains its last entry", "index", s.LastLogIndex)
	_, err = io.Copy(io.Discard, rpc.Reader)
	return handledRPC{response: raft.RPCResponse{Response: resp}, ackIndex: s.LastLogIndex}, err
}

// respondIfCovered returns a successful response if the log contains the snapshot's last entry, and nil otherwise. It
// finds out by sending Raft an AppendEntries request without entries.
func (r *RaftTransport) respondIfCovered(s *raft.InstallSnapshotRequest) (*raft.InstallSnapshotResponse, error) {
	probe := &raft.AppendEntriesRequest{RPCHeader: s.RPCHeader, Term: s.Term, PrevLogEntry: s.LastLogIndex, PrevLogTerm: s.LastLogTerm}
	r.normalizeAppend(probe)
	response, err := r.dispatch(raft.RPC{Command: probe}, r.queue)
	if err != nil {
		return nil, err
	}
	resp, ok := response.Response.(*raft.AppendEntriesResponse)
	if !ok || !resp.Success {
		return nil, nil //nolint:nilnil // Raft must install the snapshot.
	}
	return &raft.InstallSnapshotResponse{RPCHeader: resp.RPCHeader, Term: resp.Term, Success: true}, nil
}
