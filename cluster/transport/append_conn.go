package transport

import (
	"bufio"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

// appendConn is a connection on which a replica sends requests to another. A leader sends its entries on a dedicated one,
// first one request at a time and then through a pipeline. One goroutine may write while another reads.
type appendConn struct {
	*ownedConn
	enc encoder
	in  *bufio.Reader
	dec *codec.Decoder // reads from in
	// appendBytes limits the size of the next request outside a pipeline.
	appendBytes int
	// told is the summary of the last request that was written.
	told raft.AppendEntriesRequest
}

func newAppendConn(conn *ownedConn) *appendConn {
	in := bufio.NewReader(conn)
	return &appendConn{ownedConn: conn, in: in, dec: codec.NewDecoder(in, msgpack()), appendBytes: minAppendBytes}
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

// writeMessage writes any request but AppendEntries.
func (c *appendConn) writeMessage(kind byte, args any) error {
	b, err := new(messageEncoder).appendTo([]byte{kind}, kind, args)
	if err != nil {
		return err
	}
	if err := c.SetWriteDeadline(time.Now().Add(rpcTimeout)); err != nil {
		return err
	}
	_, err = c.Write(b)
	return err
}

func (c *appendConn) readResponse(resp any, deadline time.Time) error {
	if err := c.SetReadDeadline(deadline); err != nil {
		return err
	}
	var reason string
	if err := c.dec.Decode(&reason); err != nil {
		return err
	}
	if err := decodeMessage(c.in, c.dec, anyResponse, resp); err != nil || reason == "" {
		return err
	}
	return errors.New(reason)
}

// appendOnce sends one request outside a pipeline and reads its response. It returns the entries that it has removed from
// the request.
//
// Requests start small, and grow while the follower accepts them quickly. On a narrow link, a request of maxAppendBytes
// would time out on every attempt.
func (r *RaftTransport) appendOnce(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (rest []*raft.Log, err error) {
	conn, err := r.takeConn(id, target, args.Term)
	if err != nil {
		args.Entries, rest = splitEntries(args.Entries, minAppendBytes) // The caller may keep the request for a long time.
		return rest, err
	}
	if args.Entries, rest = splitEntries(args.Entries, conn.appendBytes); len(rest) == 0 {
		r.addBacklog(args, r.backlogEnd(args), conn.appendBytes)
	}
	if err := r.withholdRemoval(id, args); err != nil {
		_ = conn.Close()
		return rest, err
	}
	start := time.Now()
	if err = conn.writeRequest(args); err == nil {
		err = conn.readResponse(resp, start.Add(rpcTimeout))
	}
	if err != nil {
		_ = conn.Close()
		return rest, err
	}
	if resp.Success && time.Since(start) < quickResponse {
		conn.appendBytes = raiseLimit(conn.appendBytes, args)
	}
	if replaced := r.swapIdle(id, conn); replaced != nil {
		_ = replaced.Close()
	}
	return rest, nil
}

// raiseLimit returns the limit on the size of requests after a follower has accepted one within quickResponse.
func raiseLimit(limit int, accepted *raft.AppendEntriesRequest) int {
	return min(max(limit, 4*dataBytes(accepted.Entries)), maxAppendBytes)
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
	return r.connect(id, target, nil)
}

func (r *RaftTransport) connect(id raft.ServerID, target raft.ServerAddress, tune func(net.Conn)) (*appendConn, error) {
	conn, err := r.stream.dial(dialAddress(id, target), rpcTimeout, tune)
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
