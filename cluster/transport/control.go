package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// RequestVote implements raft.Transport.
func (r *RaftTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return r.control(id, target, resp, func(c *appendConn) error { return c.writeMessage(rpcRequestVote, args) })
}

// RequestPreVote implements raft.WithPreVote.
func (r *RaftTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return r.control(id, target, resp, func(c *appendConn) error { return c.writeMessage(rpcRequestPreVote, args) })
}

// TimeoutNow implements raft.Transport.
func (r *RaftTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return r.control(id, target, resp, func(c *appendConn) error { return c.writeMessage(rpcTimeoutNow, args) })
}

// control makes an RPC that must not wait behind entries. Heartbeats use the same pool of connections, and so remove the
// broken ones before a vote or a leader transfer needs one.
func (r *RaftTransport) control(id raft.ServerID, target raft.ServerAddress, resp any, write func(*appendConn) error) (err error) {
	conn := r.takePooled(id)
	if conn == nil {
		if conn, err = r.connect(id, target, retransmitSooner); err != nil {
			return err
		}
	}
	deadline := time.Now().Add(rpcTimeout)
	if err = write(conn); err == nil {
		err = conn.readResponse(resp, deadline)
	}
	if err != nil || !r.returnPooled(id, conn) {
		_ = conn.Close()
	}
	return err
}

// takePooled returns the connection that was used last, or nil if the pool is empty.
func (r *RaftTransport) takePooled(id raft.ServerID) (conn *appendConn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if pool := r.pooled[id]; len(pool) > 0 {
		conn, r.pooled[id] = pool[len(pool)-1], pool[:len(pool)-1]
	}
	return conn
}

// returnPooled reports whether the pool had capacity for the connection.
func (r *RaftTransport) returnPooled(id raft.ServerID, conn *appendConn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pooled[id]) == maxPooled {
		return false
	}
	r.pooled[id] = append(r.pooled[id], conn)
	return true
}
