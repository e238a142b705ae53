package certs

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

const (
	// handshakeTimeout limits the time from the first read or write to the end of the handshake.
	handshakeTimeout = 10 * time.Second
	// After rejecting a peer, the connection discards its input for up to lingerTimeout or lingerBytes. Closing with
	// unread data would reset the connection, and the peer would not receive the reason.
	lingerTimeout = 5 * time.Second
	lingerBytes   = 64 << 10
	// tlsHandshake is the first byte of a TLS connection. No other protocol that a node serves starts with it.
	tlsHandshake = 0x16
)

// conn is a TLS or plaintext connection of a Port. Deadlines and addresses are delegated to the socket.
type conn struct {
	*socket

	port      *Port
	handshake func() error
	// These are set by the handshake.
	tls         *tls.Conn             // nil for plaintext
	chains      [][]*x509.Certificate // the peer's verified certificate chains
	closeMargin time.Duration         // how long before the certificate expires to close the connection

	awaitsResponse atomic.Bool // the outcome of the next read goes to Store.noteResponse

	mu      sync.Mutex
	closed  bool
	atClose []func()
}

func newConn(raw net.Conn, p *Port) *conn { return &conn{socket: &socket{Conn: raw}, port: p} }

// admit performs the handshake of an accepted connection. If it rejects the peer, it counts and logs the rejection
// itself and returns io.EOF to the server.
func (c *conn) admit() error {
	timer := time.AfterFunc(handshakeTimeout, func() { _ = c.Close() })
	defer timer.Stop()
	first, err := c.peek()
	switch {
	case err != nil: // not a rejection, because health checks connect without sending anything
		return err
	case first == tlsHandshake:
		c.tls = tls.Server(c.socket, c.port.config())
		if err = c.tls.Handshake(); err == nil { //nolint:noctx // the timer enforces the timeout
			c.watch()
		}
	case !c.port.acceptsPlaintext:
		err = errPlaintext
		_, _ = io.WriteString(c.Conn, c.port.protocol.PlaintextReply) // the peer may be gone
	}
	if err != nil {
		c.port.reject(c.RemoteAddr(), err)
		if tcp, ok := c.Conn.(interface{ CloseWrite() error }); ok {
			_ = tcp.CloseWrite() // the peer may be gone
		}
		timer.Reset(lingerTimeout)
		_, _ = io.CopyN(io.Discard, c.Conn, lingerBytes)
		return io.EOF
	}
	open := c.port.store.metrics.open.WithLabelValues(c.port.protocol.Name, strconv.FormatBool(c.tls != nil))
	open.Inc()
	c.onClose(open.Dec)
	return nil
}

// watch arranges for the connection to be closed when the peer's certificate, if it has one, becomes invalid.
func (c *conn) watch() {
	if c.chains = c.tls.ConnectionState().VerifiedChains; len(c.chains) == 0 {
		return
	}
	if c.port.protocol.NodesOnly { // nodes may share a certificate, so add jitter to keep them from all disconnecting at once
		c.closeMargin = rand.N(max(time.Until(c.chains[0][0].NotAfter)/10, 1))
	}
	c.onClose(c.port.store.watch(c))
}

// PeerTLS waits for the handshake and reports whether a Port's connection uses TLS. It also returns the peer's verified
// certificate, or nil if there is none.
func PeerTLS(c net.Conn) (encrypted bool, certificate *x509.Certificate) {
	portConn, ok := c.(*conn)
	if !ok || portConn.handshake() != nil {
		return false, nil
	}
	if len(portConn.chains) > 0 {
		certificate = portConn.chains[0][0]
	}
	return portConn.tls != nil, certificate
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if err := c.handshake(); err != nil {
		return 0, err
	}
	if c.tls == nil {
		return c.socket.Read(b)
	}
	n, err := c.tls.Read(b)
	if c.awaitsResponse.Load() {
		c.awaitsResponse.Store(false)
		c.port.store.noteResponse(c.RemoteAddr().String(), err)
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	n, err := c.WriteBuffers(&net.Buffers{b})
	return int(n), err
}

// WriteBuffers implements buffers.Writer.
func (c *conn) WriteBuffers(b *net.Buffers) (int64, error) {
	if err := c.handshake(); err != nil {
		return 0, err
	}
	if c.tls == nil {
		return buffers.Write(c.Conn, b)
	}
	return c.gather(c.tls, b)
}

func (c *conn) onClose(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		fn()
		return
	}
	c.atClose = append(c.atClose, fn)
}

// Close implements net.Conn. It sends no TLS close_notify, which would block on a peer that is not reading. This is
// safe because all of a node's protocols delimit their own messages.
func (c *conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, fn := range c.atClose {
		fn()
	}
	c.closed, c.atClose = true, nil
	return c.Conn.Close()
}
