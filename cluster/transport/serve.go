package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// The first byte of an RPC in the wire protocol of hashicorp/raft.
const (
	rpcAppendEntries byte = iota
	rpcRequestVote
	rpcInstallSnapshot
	rpcTimeoutNow
	rpcRequestPreVote
)

const (
	// readBufferBytes is the size of a connection's read buffer. Entry data that is larger bypasses the buffer.
	readBufferBytes = 64 << 10
	// maxInitialAlloc limits how much memory the decoder allocates for a value before its bytes have arrived.
	maxInitialAlloc = 16 << 20
	// maxPendingResponses is how many responses on a connection may wait for the disk while further requests are read. It
	// exceeds maxInflight because a leader of release cf2cc1a4 has this many requests in flight on a slow link.
	maxPendingResponses = 64
	// requestIdleTimeout is the idle timeout for reading the rest of a request.
	requestIdleTimeout = 5 * time.Second
)

// errUnknownRPC means that a request has an unknown type byte. The connection is then closed.
var errUnknownRPC = errors.New("unknown Raft RPC type")

// Consumer implements raft.Transport.
func (r *RaftTransport) Consumer() <-chan raft.RPC { return r.requests }

// accept serves the connections of other replicas until the stream is closed. It replaces the library's receiver, which
// has two problems. That receiver copies a large entry again for every 256 KiB that it reads, which used a sixth of the
// CPU time in a loaded cluster. It also cannot read a request while the previous one waits for the disk.
func (r *RaftTransport) accept() {
	for {
		conn, err := r.stream.Accept()
		if err != nil {
			return
		}
		r.serving.Go(func() {
			defer func() { _ = conn.Close() }()
			if err := r.serve(conn); err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
				r.cfg.Logger.Error("failed to serve a Raft RPC; closing the connection", "from", conn.RemoteAddr().String(), "error", err)
			}
		})
	}
}

// handledRPC is a request that Raft has handled, and whose response has not been written yet.
type handledRPC struct {
	response raft.RPCResponse
	ackIndex uint64 // the last index that a successful response acknowledges, or 0
}

// serve passes the requests of a connection to Raft one at a time, and writes the responses in the same order.
func (r *RaftTransport) serve(conn net.Conn) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel() // The peer no longer reads responses.
	handled, done := make(chan handledRPC, maxPendingResponses), make(chan error, 1)
	out := r.newResponder(conn)
	go func() { // serve waits for this goroutine through done.
		err := out.writeQueued(ctx, handled)
		_ = conn.Close() // Unblock the reader.
		done <- err
	}()
	in := &requestReader{conn: conn}
	buffered := bufio.NewReaderSize(in, readBufferBytes)
	dec := codec.NewDecoder(buffered, msgpack())
	var err error
	for err == nil {
		in.inRequest = false
		var c handledRPC
		if c, err = r.handleNext(buffered, dec, in); err != nil {
			break
		}
		if c.ackIndex == 0 && out.queued.Load() == 0 {
			in.inRequest = false    // A peer need not wait for the response before it closes the connection.
			err = out.write(ctx, c) // Waking the other goroutine would cost more than a heartbeat or a commit notice does.
			continue
		}
		out.queued.Add(1)
		select {
		case handled <- c:
		case err = <-done:
			return err
		}
	}
	cancel()
	close(handled)
	writeErr := <-done
	if !in.inRequest { // The peer closed the connection between two requests.
		return nil
	}
	return errors.Join(err, writeErr)
}

// handleNext reads a request and waits until Raft has handled it.
func (r *RaftTransport) handleNext(buffered *bufio.Reader, dec *codec.Decoder, in *requestReader) (handledRPC, error) {
	rpc, err := readRequest(buffered, dec, in)
	if err != nil {
		if !in.failed {
			r.stream.t.corruptRequests.Inc()
		}
		return handledRPC{}, err
	}
	if isHeartbeat(rpc) {
		response, err := r.dispatch(rpc, func(rpc raft.RPC) error {
			r.heartbeat(rpc)
			return nil
		})
		return handledRPC{response: response}, err
	}
	if err := r.awaitServed(); err != nil {
		return handledRPC{}, err
	}
	switch args := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		return r.handleAppend(rpc, args)
	case *raft.InstallSnapshotRequest:
		return r.handleInstallSnapshot(rpc, args)
	case *raft.RequestPreVoteRequest:
		if r.cfg.BeforePreVote != nil {
			r.cfg.BeforePreVote(args)
		}
		r.nameCandidate(&args.RPCHeader)
	case *raft.RequestVoteRequest:
		// The target of a transfer needs no pre-vote, and deposes a live leader. If it has been removed in the meantime,
		// only its own ID stops it.
		if !args.LeadershipTransfer {
			r.nameCandidate(&args.RPCHeader)
		}
	case *raft.TimeoutNowRequest:
		if r.cfg.OnTimeoutNow != nil {
			r.cfg.OnTimeoutNow()
		}
	}
	response, err := r.dispatch(rpc, r.queue)
	return handledRPC{response: response}, err
}

func (r *RaftTransport) nameCandidate(h *raft.RPCHeader) {
	if r.cfg.CandidateID != nil {
		h.ID = r.cfg.CandidateID(h.ID)
	}
}

// queue passes a request to Raft's main loop.
func (r *RaftTransport) queue(rpc raft.RPC) error { return enqueue(r, r.requests, rpc) }

// dispatch submits a request and waits for the response. The wait needs no timeout, because Raft handles one request at
// a time.
func (r *RaftTransport) dispatch(rpc raft.RPC, submit func(raft.RPC) error) (raft.RPCResponse, error) {
	done := make(chan raft.RPCResponse, 1)
	rpc.RespChan = done
	if err := submit(rpc); err != nil {
		return raft.RPCResponse{}, err
	}
	select {
	case resp := <-done:
		return resp, nil
	case <-r.stream.conns.closed:
		return raft.RPCResponse{}, net.ErrClosed
	}
}

// msgpack returns the codec settings for the library's wire protocol.
func msgpack() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.MaxInitLen = maxInitialAlloc
	return h
}

// requestReader applies an idle timeout once a request has started. A follower installs a snapshot on Raft's main loop,
// so a leader that vanished during the transfer would otherwise block all other requests.
type requestReader struct {
	conn        net.Conn
	inRequest   bool // a request has started
	hasDeadline bool // the last read had a deadline
	failed      bool // the connection has returned an error
}

// Read implements io.Reader.
func (c *requestReader) Read(b []byte) (n int, err error) {
	defer func() { c.failed = c.failed || err != nil }()
	if c.inRequest || c.hasDeadline {
		deadline := time.Time{}
		if c.inRequest {
			deadline = time.Now().Add(requestIdleTimeout)
		}
		if err := c.conn.SetReadDeadline(deadline); err != nil {
			return 0, err
		}
		c.hasDeadline = c.inRequest
	}
	return c.conn.Read(b)
}

// readRequest reads the next request. The data of a snapshot stays in the connection, and is read through the RPC's
// Reader.
func readRequest(in *bufio.Reader, dec *codec.Decoder, from *requestReader) (raft.RPC, error) {
	kind, err := in.ReadByte()
	if err != nil {
		return raft.RPC{}, err
	}
	from.inRequest = true
	var rpc raft.RPC
	switch kind {
	case rpcAppendEntries:
		if rpc.Command, err = decodeAppend(in, dec); err != nil {
			return raft.RPC{}, err
		}
		return rpc, nil
	case rpcRequestVote:
		rpc.Command = new(raft.RequestVoteRequest)
	case rpcRequestPreVote:
		rpc.Command = new(raft.RequestPreVoteRequest)
	case rpcInstallSnapshot:
		rpc.Command = new(raft.InstallSnapshotRequest)
	case rpcTimeoutNow:
		rpc.Command = new(raft.TimeoutNowRequest)
	default:
		return raft.RPC{}, fmt.Errorf("%w: %d", errUnknownRPC, kind)
	}
	if err := decodeMessage(in, dec, kind, rpc.Command); err != nil {
		return raft.RPC{}, err
	}
	if snapshot, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
		rpc.Reader = io.LimitReader(in, snapshot.Size)
	}
	return rpc, nil
}

// isHeartbeat reports whether a request is an AppendEntries that carries only the leader's term.
func isHeartbeat(rpc raft.RPC) bool {
	a, ok := rpc.Command.(*raft.AppendEntriesRequest)
	return ok && a.Term != 0 && len(a.Addr) > 0 && a.PrevLogEntry == 0 && a.PrevLogTerm == 0 &&
		len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}
