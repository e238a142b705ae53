package vitals

import (
	"errors"
	"net"
	"sync/atomic"
	"syscall"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

// Party is the other end of a connection.
type Party int

// The parties.
const (
	Clients Party = iota
	Nodes
	Store
	partyCount
)

var partyNames = [partyCount]string{Clients: "clients", Nodes: "other nodes", Store: "the object store"}

// Traffic counts the bytes that a node sends and receives. It counts at the sockets, so that every kind of request is
// included, and at the rate at which the link accepts it. The zero value is ready to use, and safe for concurrent use.
type Traffic struct {
	sent, received [partyCount]atomic.Int64
}

// Conn returns a connection that counts the bytes of c.
func (t *Traffic) Conn(p Party, c net.Conn) net.Conn {
	return &countingConn{Conn: c, sent: &t.sent[p], received: &t.received[p]}
}

// Listener returns a listener that counts the bytes of the connections of l.
func (t *Traffic) Listener(p Party, l net.Listener) net.Listener { return countingListener{l, t, p} }

type countingListener struct {
	net.Listener

	traffic *Traffic
	party   Party
}

// Accept implements net.Listener.
func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.traffic.Conn(l.party, c), nil
}

type countingConn struct {
	net.Conn

	sent, received *atomic.Int64
}

var _ buffers.Writer = (*countingConn)(nil)

// Read implements net.Conn.
func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(int64(n))
	return n, err
}

// Write implements net.Conn.
func (c *countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.sent.Add(int64(n))
	return n, err
}

// WriteBuffers implements buffers.Writer.
func (c *countingConn) WriteBuffers(b *net.Buffers) (int64, error) {
	n, err := buffers.Write(c.Conn, b)
	c.sent.Add(n)
	return n, err
}

// SyscallConn implements syscall.Conn, so that the options of the socket can be set.
func (c *countingConn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// CloseWrite shuts down the sending side of a TCP connection.
func (c *countingConn) CloseWrite() error {
	if tcp, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}
