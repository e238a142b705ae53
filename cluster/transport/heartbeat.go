package transport

import (
	"errors"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// Member is the replica that a RaftTransport serves. *raft.Raft implements it.
type Member interface {
	State() raft.RaftState
	CurrentTerm() uint64
	LastIndex() uint64
	AppliedIndex() uint64
}

var _ Member = (*raft.Raft)(nil)

// Leader identifies the sender of a heartbeat.
type Leader struct {
	ID   raft.ServerID
	Term uint64

	heardAt time.Time
}

// Serve sets the replica that receives requests. Until then, heartbeats are rejected and other requests wait.
func (r *RaftTransport) Serve(m Member) {
	if r.member.Swap(&m) == nil {
		close(r.served)
	}
}

// currentTerm returns the replica's term, or 0 before Serve.
func (r *RaftTransport) currentTerm() uint64 {
	if m := r.member.Load(); m != nil {
		return (*m).CurrentTerm()
	}
	return 0
}

// sendHeartbeat sends a heartbeat and reads its response.
func (r *RaftTransport) sendHeartbeat(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	deadline := time.Now().Add(deadPeerWait)
	for {
		err := r.observe(id, args.Term, resp, func() error {
			return r.control(id, target, resp, func(c *appendConn) error { return c.writeRequest(args) })
		})
		if !errors.Is(err, syscall.ECONNREFUSED) || time.Now().After(deadline) {
			return err
		}
		select {
		case <-time.After(redialInterval):
		case <-r.stream.conns.closed:
			return err
		}
	}
}

// SetHeartbeatHandler implements raft.Transport. Raft runs the handler on the connection's goroutine, concurrently with
// its main loop, and does not wait for it at shutdown.
//
// That concurrency is unsafe for a heartbeat with a new term. A deposed leader could stamp its next entry with the new
// leader's term, and the replicas would diverge (https://github.com/hashicorp/raft/issues/695). The transport therefore
// calls the handler only for heartbeats that change neither term nor role, and responds to the others itself. Raft
// learns the new term from the next AppendEntries request, in its main loop.
func (r *RaftTransport) SetHeartbeatHandler(handle func(raft.RPC)) { r.heartbeatHandler.Store(&handle) }

// heartbeat responds to a heartbeat.
func (r *RaftTransport) heartbeat(rpc raft.RPC) {
	handle := r.heartbeatHandler.Load()
	if handle == nil || r.member.Load() == nil || r.isClosed() {
		rpc.Respond(nil, raft.ErrTransportShutdown)
		return
	}
	if resp := r.interceptHeartbeat(rpc); resp != nil {
		rpc.Respond(resp, nil)
		return
	}
	(*handle)(rpc)
}

// interceptHeartbeat returns the response to a heartbeat that would change the replica's term or role, or nil if Raft
// may handle it. The response reports success, because this replica knows no leader of a later term. It grants no
// lease, because Raft may still vote for another replica at any time.
func (r *RaftTransport) interceptHeartbeat(rpc raft.RPC) *raft.AppendEntriesResponse {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok {
		return nil
	}
	m := *r.member.Load()
	term, state := m.CurrentTerm(), m.State()
	if _, superseded := r.NewerLeader(); req.Term > term || req.Term == term && !superseded {
		r.heardLeader.Store(&Leader{ID: raft.ServerID(req.ID), Term: req.Term, heardAt: time.Now()})
	}
	if req.Term < term || req.Term == term && state == raft.Follower {
		return nil
	}
	return &raft.AppendEntriesResponse{
		RPCHeader: raft.RPCHeader{ProtocolVersion: req.ProtocolVersion, ID: []byte(r.stream.replicaID), Addr: []byte(r.localAddr)},
		Term:      req.Term, LastLog: m.LastIndex(), Success: true, NoRetryBackoff: true, // See grantsLease.
	}
}

// HeardLeader returns the sender of the latest heartbeat, unless the replica has reached a later term. The result expires
// unless the heartbeats continue, because Raft never reaches a term that was corrupted in transit.
func (r *RaftTransport) HeardLeader() (Leader, bool) {
	l := r.heardLeader.Load()
	if l == nil || l.Term < r.currentTerm() || time.Since(l.heardAt) >= r.cfg.HeardLeaderTimeout {
		return Leader{}, false
	}
	return *l, true
}

// NewerLeader returns HeardLeader if its term is newer than the replica's. Raft learns of that leader from the next
// AppendEntries request, unless its main loop is blocked on a stalled disk.
func (r *RaftTransport) NewerLeader() (id raft.ServerID, ok bool) {
	if l, ok := r.HeardLeader(); ok && l.Term > r.currentTerm() {
		return l.ID, true
	}
	return "", false
}

// followerResponse summarizes a follower's response to an AppendEntries request or a heartbeat.
type followerResponse struct {
	term      uint64    // the term of the request
	sentAt    time.Time // when the request was sent
	lastLog   uint64
	newerTerm bool // the follower is in a newer term
}

// recordResponse records a follower's response. Responses to heartbeats are recorded several times per heartbeat
// timeout, even while entries are sent through a pipeline.
func (r *RaftTransport) recordResponse(id raft.ServerID, resp followerResponse) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.responses[id]
	if resp.term < last.term {
		return
	}
	if !last.newerTerm && last.sentAt.After(resp.sentAt) {
		resp.sentAt = last.sentAt // A heartbeat can overtake a request with entries.
	}
	r.responses[id] = resp
}

// LastLog returns the last log index that another replica reported, or false if it has not responded in the current
// term. Another leader may have truncated its log since an earlier one. Only a leader receives such responses.
func (r *RaftTransport) LastLog(id raft.ServerID) (index uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if resp, ok := r.responses[id]; ok && resp.term >= r.currentTerm() {
		return resp.lastLog, true
	}
	return 0, false
}

// FollowedAt returns the send time of the newest request that a follower has responded to. The follower accepted this
// replica as its leader at that time or later. The result is zero if the follower reported a newer term.
func (r *RaftTransport) FollowedAt(id raft.ServerID) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if resp := r.responses[id]; !resp.newerTerm {
		return resp.sentAt
	}
	return time.Time{}
}
