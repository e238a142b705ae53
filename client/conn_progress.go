package client

import (
	"context"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
)

// countingCredentials wraps credentials so that their connections count the bytes that they receive. gRPC reports only
// complete messages, so nothing else shows that a large one is arriving. Counting in the dialer would hide the socket
// from gRPC, which sets options on it.
type countingCredentials struct {
	credentials.TransportCredentials

	received *atomic.Uint64
}

// ClientHandshake implements credentials.TransportCredentials.
func (c countingCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c.TransportCredentials.ClientHandshake(ctx, authority, countingConn{raw, c.received})
}

// Clone implements credentials.TransportCredentials.
func (c countingCredentials) Clone() credentials.TransportCredentials { return c }

type countingConn struct {
	net.Conn

	received *atomic.Uint64
}

// Read implements net.Conn.
func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(uint64(n))
	return n, err
}
