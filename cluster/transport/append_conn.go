package transport

import (
	"bufio"
	"errors"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

// appendConn is the connection on which a leader sends its entries to one follower, first one request at a time and
// then through a pipeline. One goroutine may write while another reads.
type appendConn struct {
	*ownedConn
	enc encoder
	dec *codec.Decoder
	// told is the summary of the last request that was written.
	told raft.AppendEntriesRequest
}

func newAppendConn(conn *ownedConn) *appendConn {
	return &appendConn{ownedConn: conn, dec: codec.NewDecoder(bufio.NewReader(conn), msgpack())}
}

// summarize returns the request without entries that repeats what a follower knows once it has accepted a.
func summarize(a *raft.AppendEntriesRequest) raft.AppendEntriesRequest {
	s := *a
	if n := len(a.Entries); n > 0 {
		s.PrevLogEntry, s.PrevLogTerm = a.Entries[n-1].Index, a.Entries[n-1].Term
	}
	s.Entries, s.LeaderCommitIndex = nil, min(s.LeaderCommitIndex, s.PrevLogEntry)
	return s
}

func (c *appendConn) writeRequest(args *raft.AppendEntriesRequest) error {
	if err := c.SetWriteDeadline(time.Now().Add(rpcTimeout)); err != nil {
		return err
	}
	parts := c.enc.encode(args)
	if _, err := buffers.Write(c.Conn, &parts); err != nil { // Only the inner connection supports writev.
		return err
	}
	c.told = summarize(args)
	return nil
}

func (c *appendConn) readResponse(resp *raft.AppendEntriesResponse, deadline time.Time) error {
	if err := c.SetReadDeadline(deadline); err != nil {
		return err
	}
	var reason string
	if err := c.dec.Decode(&reason); err != nil {
		return err
	}
	if err := c.dec.Decode(resp); err != nil || reason == "" {
		return err
	}
	return errors.New(reason)
}

// appendOnce sends one request outside a pipeline and reads its response.
//
// Heartbeats use the library's connections. They must not wait behind entries, and they remove broken connections from
// the library's pool before a vote or a leader transfer needs one.
func (r *RaftTransport) appendOnce(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(raft.RPC{Command: args}) {
		return r.NetworkTransport.AppendEntries(id, dialAddress(id, target), args, resp)
	}
	conn, err := r.takeConn(id, target, args.Term)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(rpcTimeout)
	if err = conn.writeRequest(args); err == nil {
		err = conn.readResponse(resp, deadline)
	}
	if err != nil {
		_ = conn.Close()
		return err
	}
	if replaced := r.swapIdle(id, conn); replaced != nil {
		_ = replaced.Close()
	}
	return nil
}

// takeConn returns the idle connection to a follower, or a new one. It discards the connections that were last used before
// minTerm, because their followers may have restarted or left since, and a failed request would delay the new leader.
func (r *RaftTransport) takeConn(id raft.ServerID, target raft.ServerAddress, minTerm uint64) (*appendConn, error) {
	for _, stale := range r.takeIdleBefore(minTerm) {
		_ = stale.Close()
	}
	if idle := r.swapIdle(id, nil); idle != nil {
		return idle, nil
	}
	conn, err := r.stream.dial(dialAddress(id, target), rpcTimeout)
	if err != nil {
		return nil, err
	}
	return newAppendConn(conn), nil
}

// swapIdle sets the idle connection to a follower and returns the previous one. Both may be nil.
func (r *RaftTransport) swapIdle(id raft.ServerID, conn *appendConn) *appendConn {
	r.mu.Lock()
	defer r.mu.Unlock()
	previous := r.idle[id]
	if r.idle[id] = conn; conn == nil {
		delete(r.idle, id)
	}
	return previous
}

// takeIdleBefore removes and returns the idle connections that were last used before a term.
func (r *RaftTransport) takeIdleBefore(term uint64) (stale []*appendConn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, conn := range r.idle {
		if conn.told.Term < term {
			stale = append(stale, conn)
			delete(r.idle, id)
		}
	}
	return stale
}
