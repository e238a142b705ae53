package certs

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

const (
	// handshakeTimeout bounds the time from the first read or write to the end of the handshake.
	handshakeTimeout = 10 * time.Second
	// A refused peer may go on sending for so long, and so much. A close with unread bytes resets the connection, and the peer would
	// not learn the reason.
	lingerTimeout = 5 * time.Second
	lingerBytes   = 64 << 10
	// tlsHandshake is the first byte of TLS, and of no other protocol of a node.
	tlsHandshake = 0x16
)

// conn is a connection of a Port, with TLS or without. Deadlines and addresses are the socket's.
type conn struct {
	*socket

	port      *Port
	handshake func() error
	// These are set by the handshake.
	tls    *tls.Conn             // nil for plaintext
	chains [][]*x509.Certificate // the peer's, verified
	early  time.Duration         // how long before their expiry the connection is closed

	mu      sync.Mutex
	closed  bool
	atClose []func()
}

func newConn(raw net.Conn, p *Port) *conn { return &conn{socket: &socket{Conn: raw}, port: p} }

// admit makes the handshake of an accepted connection. A refusal is counted and logged here, so the server sees only io.EOF.
func (c *conn) admit() error {
	late := time.AfterFunc(handshakeTimeout, func() { _ = c.Close() })
	defer late.Stop()
	first, err := c.peek()
	switch {
	case err != nil: // a health check that only connects is no refusal
		return err
	case first == tlsHandshake:
		c.tls = tls.Server(c.socket, c.port.config())
		if err = c.tls.Handshake(); err == nil { //nolint:noctx // late bounds it
			c.watch()
		}
	case !c.port.plaintext:
		err = errPlaintext
		_, _ = io.WriteString(c.Conn, c.port.protocol.Refusal) // the peer may be gone
	}
	if err != nil {
		c.port.refuse(c.RemoteAddr(), err)
		if tcp, ok := c.Conn.(interface{ CloseWrite() error }); ok {
			_ = tcp.CloseWrite() // the peer may be gone
		}
		late.Reset(lingerTimeout)
		_, _ = io.CopyN(io.Discard, c.Conn, lingerBytes)
		return io.EOF
	}
	open := c.port.store.metrics.open.WithLabelValues(c.port.protocol.Name, strconv.FormatBool(c.tls != nil))
	open.Inc()
	c.onClose(open.Dec)
	return nil
}

// watch ties the connection to the validity of the peer's certificate, if there is one.
func (c *conn) watch() {
	if c.chains = c.tls.ConnectionState().VerifiedChains; len(c.chains) == 0 {
		return
	}
	if c.port.protocol.Nodes { // nodes may share a certificate: after its renewal, all of their connections would end in one second
		c.early = rand.N(max(time.Until(c.chains[0][0].NotAfter)/10, 1))
	}
	c.onClose(c.port.store.watch(c))
}

// Peer reports whether a Port's connection has TLS, and returns its peer's verified certificate or nil. It waits for the handshake.
func Peer(c net.Conn) (encrypted bool, certificate *x509.Certificate) {
	secured, ok := c.(*conn)
	if !ok || secured.handshake() != nil {
		return false, nil
	}
	if len(secured.chains) > 0 {
		certificate = secured.chains[0][0]
	}
	return secured.tls != nil, certificate
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if err := c.handshake(); err != nil {
		return 0, err
	}
	if c.tls == nil {
		return c.socket.Read(b)
	}
	return c.tls.Read(b)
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

// Close implements net.Conn. It sends no close_notify, which would wait for a peer that does not read: all protocols of a node know where
// their messages end.
func (c *conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, fn := range c.atClose {
		fn()
	}
	c.closed, c.atClose = true, nil
	return c.Conn.Close()
}
