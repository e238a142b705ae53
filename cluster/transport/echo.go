package transport

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// echoBytes exceeds a jumbo frame, so an echo fails on a link that drops full packets. It fits in TCP's initial congestion
// window, so an echo takes one round trip.
const echoBytes = 9 << 10

// serveEchoes returns the messages on each echo connection to their sender, until the transport is closed.
func (t *Transport) serveEchoes() {
	for {
		conn, err := t.echoes.Accept()
		if err != nil {
			return
		}
		t.wg.Go(func() {
			defer func() { _ = conn.Close() }() // The sender notices every failure.
			for message := make([]byte, echoBytes); err == nil; {
				if _, err = io.ReadFull(conn, message); err == nil {
					_, err = conn.Write(message)
				}
			}
		})
	}
}

// Echo measures the link to another node. It has its own connection, so that it does not wait behind this node's
// requests. It is not safe for concurrent use.
type Echo struct {
	t       *Transport
	addr    string
	conn    net.Conn // nil before the first round trip and after a failure
	message [echoBytes]byte
}

// Echo returns an Echo for the node at addr. The caller must close it.
func (t *Transport) Echo(addr string) *Echo { return &Echo{t: t, addr: addr} }

// RoundTrip sends a message and returns the time until it is back, without the time to connect. ctx must have a deadline.
func (e *Echo) RoundTrip(ctx context.Context) (took time.Duration, err error) {
	if e.conn == nil {
		if e.conn, err = e.t.dial(ctx, e.addr, preface{kind: kindEcho, group: Metadata}); err != nil {
			return 0, err
		}
	}
	conn, start := e.conn, time.Now()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(start) })()
	if _, err = conn.Write(e.message[:]); err == nil {
		_, err = io.ReadFull(conn, e.message[:])
	}
	took = time.Since(start)
	if err != nil || ctx.Err() != nil {
		e.Close() // TCP's backoff would keep this connection silent long after the link is repaired.
	}
	return took, err
}

// Close closes the connection. It is idempotent.
func (e *Echo) Close() {
	if e.conn != nil {
		_ = e.conn.Close() // An echo has no data to lose.
		e.conn = nil
	}
}

// PingRaft reports whether the main loop of this replica accepts a request before ctx is done. Raft rejects a request
// without a command, and does nothing else with it.
func (r *RaftTransport) PingRaft(ctx context.Context) bool {
	select {
	case r.requests <- raft.RPC{RespChan: make(chan raft.RPCResponse, 1)}:
		return true
	case <-ctx.Done():
		return false
	}
}
