package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// rejectLogInterval is the minimum time between logged rejections for the same port and reason. The metric counts every
// rejection.
const rejectLogInterval = 10 * time.Second

var errPlaintext = errors.New("the peer sent plaintext, but this port requires encryption")

// Protocol describes the traffic of a listener.
type Protocol struct {
	// Name is the label of the port in logs and metrics.
	Name string
	// NodesOnly means that only nodes may connect.
	NodesOnly bool
	// ReportsPeers makes Store.Problem and Store.PeerProblem describe the nodes that cannot be dialed on this port because
	// of a certificate.
	ReportsPeers bool
	// AllowProbes makes the port accept clients without a certificate regardless of the settings, so that health probes
	// work. The server must then check the certificate for each request.
	AllowProbes bool
	// ALPN lists the protocol names to offer in the handshake.
	ALPN []string
	// PlaintextReply is sent to a peer that is rejected for not using TLS.
	PlaintextReply string
}

// Port secures the connections of one protocol. A nil Port passes connections through unchanged. It is safe for
// concurrent use.
type Port struct {
	store            *Store
	protocol         Protocol
	acceptsPlaintext bool // plaintext is accepted too

	mu         sync.Mutex
	lastLogged map[string]time.Time // when a rejection was last logged, by reason
}

// Port returns the Port for a protocol, or nil if the protocol does not use TLS.
func (s *Store) Port(protocol Protocol) *Port {
	if protocol.NodesOnly && s.cfg.Mode == ModeOff {
		return nil
	}
	p := &Port{store: s, protocol: protocol, acceptsPlaintext: s.cfg.ClientPlaintext, lastLogged: make(map[string]time.Time)}
	if protocol.NodesOnly {
		p.acceptsPlaintext = s.cfg.Mode != ModeRequire
	}
	for _, encrypted := range []string{"true", "false"} {
		s.metrics.open.WithLabelValues(protocol.Name, encrypted)
	}
	for _, reason := range reasons {
		s.metrics.rejected.WithLabelValues(protocol.Name, reason)
	}
	return p
}

func (p *Port) trust(id *identity) trust {
	if p.protocol.NodesOnly {
		return id.nodes
	}
	return id.clients
}

// config returns the configuration for one handshake, as client or server. Session resumption is disabled because it
// would skip certificate verification.
func (p *Port) config() *tls.Config {
	id, settings := p.store.identity.Load(), &p.store.cfg.Settings
	cfg := &tls.Config{
		Certificates: []tls.Certificate{*id.pair}, ClientCAs: p.trust(id).pool, ClientAuth: tls.RequireAndVerifyClientCert,
		MinVersion: tls.VersionTLS12, NextProtos: p.protocol.ALPN, SessionTicketsDisabled: true,
	}
	switch {
	case p.protocol.NodesOnly:
		cfg.MinVersion, cfg.RootCAs, cfg.ServerName, cfg.GetClientCertificate = tls.VersionTLS13, id.nodes.pool, settings.NodeName, alwaysSend(id.pair)
		cfg.VerifyConnection = func(st tls.ConnectionState) error { return checkNode(st.PeerCertificates[0], settings.NodeName) }
	case p.protocol.AllowProbes || settings.OpenToClients():
		cfg.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return cfg
}

// Listener wraps l so that every accepted connection goes through p.Accept.
func (p *Port) Listener(l net.Listener) net.Listener { return listener{l, p} }

type listener struct {
	net.Listener
	port *Port
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.port.Accept(c), nil
}

// Accept secures an incoming connection. It does not block. The first read or write performs the handshake, and fails
// if the peer is rejected.
func (p *Port) Accept(raw net.Conn) net.Conn {
	if p == nil {
		return raw
	}
	c := newConn(raw, p)
	c.handshake = sync.OnceValue(c.admit)
	return c
}

// Connect secures an outgoing connection to another node if the mode requires it. It closes the connection on error.
func (p *Port) Connect(ctx context.Context, raw net.Conn) (net.Conn, error) {
	if p == nil || !p.store.cfg.encrypts() {
		return raw, nil
	}
	c := newConn(raw, p)
	c.tls, c.handshake = tls.Client(c.socket, p.config()), func() error { return nil }
	err := c.tls.HandshakeContext(ctx)
	if p.protocol.ReportsPeers {
		p.store.noteHandshake(raw.RemoteAddr().String(), err)
		c.awaitsResponse.Store(true)
	}
	if err != nil {
		if reasonOf(err) != reasonHandshake { // logged here, because gossip would only report the peer as unreachable
			p.reject(raw.RemoteAddr(), err)
		}
		_ = c.Close() // the handshake error is the one to report
		return nil, fmt.Errorf("TLS handshake with %s: %w", raw.RemoteAddr(), err)
	}
	c.watch()
	return c, nil
}

// Values of the reason label for rejections.
const (
	reasonPlaintext = "plaintext"
	reasonExpired   = "expired"
	reasonUntrusted = "untrusted"
	reasonNotANode  = "not_a_node"
	reasonHandshake = "handshake"
)

var reasons = []string{reasonPlaintext, reasonExpired, reasonUntrusted, reasonNotANode, reasonHandshake}

func reasonOf(err error) string {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	_, isHostnameError := errors.AsType[x509.HostnameError](err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case errors.Is(err, errPlaintext):
		return reasonPlaintext
	case isInvalid && invalid.Reason == x509.Expired:
		return reasonExpired
	case errors.Is(err, errNotANode), isHostnameError:
		return reasonNotANode
	case errors.Is(err, errGossipKey), unverified:
		return reasonUntrusted
	default:
		return reasonHandshake
	}
}

// reject counts a rejected peer and logs it, subject to rejectLogInterval.
func (p *Port) reject(peer net.Addr, err error) {
	reason := reasonOf(err)
	p.mu.Lock()
	shouldLog := time.Since(p.lastLogged[reason]) >= rejectLogInterval
	if shouldLog {
		p.lastLogged[reason] = time.Now()
	}
	p.mu.Unlock()
	if shouldLog {
		p.store.log.Warn("rejected a peer", "port", p.protocol.Name, "reason", reason, "from", peer.String(), "error", err)
	}
	if onReject := p.store.cfg.OnReject; onReject != nil {
		onReject(p.protocol.Name, peer, reason)
	}
	p.store.metrics.rejected.WithLabelValues(p.protocol.Name, reason).Inc()
}
