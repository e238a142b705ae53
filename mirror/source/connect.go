package source

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"
)

// connectTimeout limits the wait for a connection, and then the wait for the first byte of its first response.
const connectTimeout = 5 * time.Second

// connectError explains why a broker cannot be used.
type connectError struct {
	addr, problem string
	advertised    bool
}

// Error implements error.
func (e *connectError) Error() string {
	if e.advertised {
		return fmt.Sprintf("connect to %.300q, which the source advertises as a broker: %s", e.addr, e.problem)
	}
	return fmt.Sprintf("connect to the source at %s: %s", e.addr, e.problem)
}

// connect opens a connection to a broker.
func (c *Client) connect(parent context.Context, s *secret, addr string) (net.Conn, error) {
	fail := func(problem string) error { // A net.OpError makes kgo try another broker.
		return &net.OpError{Op: "dial", Err: &connectError{addr: addr, problem: problem, advertised: !slices.Contains(c.seeds, addr)}}
	}
	ctx, cancel := context.WithTimeout(parent, connectTimeout)
	defer cancel()
	raw, err := c.dialer.dial(ctx, s, addr, s.tls == nil && s.login != nil)
	if err != nil {
		if e, ok := errors.AsType[*net.OpError](err); ok {
			err = e.Err // The rest repeats the address.
		}
		if errors.Is(err, context.DeadlineExceeded) {
			return nil, fail("the attempt timed out; check the address and the firewalls")
		}
		return nil, fail(err.Error())
	}
	conn := &brokerConn{Conn: raw, raw: raw, encrypted: s.tls != nil, fail: fail}
	if s.tls == nil {
		return conn, nil
	}
	cfg := s.tls.Clone()
	cfg.ServerName, _, _ = net.SplitHostPort(addr) // dial has checked the address
	present := cfg.GetClientCertificate
	cfg.GetClientCertificate = func(info *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if conn.wantsCertificate = true; present != nil {
			return present(info)
		}
		return &tls.Certificate{}, nil
	}
	secured := tls.Client(raw, cfg)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = raw.Close() // the handshake's error is the cause
		return nil, fail(conn.handshakeProblem(err))
	}
	conn.Conn = secured
	return conn, nil
}

// brokerConn explains the failure of a connection's first exchange, which is where a wrong port shows. With TLS 1.3,
// that is also where a client learns that its certificate was rejected.
type brokerConn struct {
	net.Conn

	raw                         net.Conn
	encrypted, wantsCertificate bool
	fail                        func(problem string) error
	responded                   atomic.Bool
}

// Close omits the closing alert of TLS, which can block for seconds and which Kafka does not need.
func (c *brokerConn) Close() error { return c.raw.Close() }

// Write implements net.Conn.
func (c *brokerConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil && !c.responded.Load() {
		return n, c.fail(c.closedProblem(err))
	}
	return n, err
}

// Read implements net.Conn.
func (c *brokerConn) Read(p []byte) (int, error) {
	if c.responded.Load() {
		return c.Conn.Read(p)
	}
	timer := time.AfterFunc(connectTimeout, func() { _ = c.Close() }) // The deadlines belong to kgo.
	n, err := c.Conn.Read(p)
	switch {
	case !timer.Stop():
		return 0, c.fail(fmt.Sprintf("it accepted the connection, but did not respond within %s", connectTimeout))
	case n == 0 && err != nil:
		return 0, c.fail(c.closedProblem(err))
	case bytes.HasPrefix(p[:n], []byte{21, 3}): // a TLS alert
		return 0, c.fail("the port requires TLS; use a secret with tls = true")
	case isHTTP2Settings(p[:n]), n > 0 && p[0] != 0: // Kafka starts with the size of a small response.
		return 0, c.fail("the port does not serve the Kafka protocol")
	}
	c.responded.Store(n > 0)
	return n, err
}

// isHTTP2Settings reports whether p starts with the greeting of a gRPC port. It resembles a Kafka frame up to the ID of
// its first setting, where an ApiVersions response of that size would have a much larger number of entries.
func isHTTP2Settings(p []byte) bool {
	const settingBytes, maxSettingID = 6, 9
	return len(p) > 10 && p[2] > 0 && p[2]%settingBytes == 0 && string(p[3:10]) == "\x04\x00\x00\x00\x00\x00\x00" && p[10] > 0 && p[10] <= maxSettingID
}

func (c *brokerConn) closedProblem(err error) string {
	switch {
	case c.wantsCertificate:
		return fmt.Sprintf("it asked for a client certificate, and then closed the connection (%v); check tls-cert in the secret", err)
	case c.encrypted:
		return fmt.Sprintf("it closed the connection without a response (%v); check that the port serves the Kafka protocol", err)
	default:
		return "it closed the connection without a response; if the port requires TLS, use a secret with tls = true"
	}
}

func (c *brokerConn) handshakeProblem(err error) string {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return "its certificate is signed by an unknown authority; name that CA with tls-ca in the secret"
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Sprintf("its certificate is not valid: %v", e.Err)
	}
	if c.wantsCertificate {
		return c.closedProblem(err)
	}
	return fmt.Sprintf("the TLS handshake failed (%v); if the port does not use TLS, set tls = false in the secret", err)
}
