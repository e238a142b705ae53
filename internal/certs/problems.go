package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"
)

// peerFailureTTL is how long a failed handshake with another node is reported. Nodes redial much more often than this,
// so an entry expires only once the peer is no longer dialed.
const peerFailureTTL = time.Minute

// Problem describes why clients will reject this node's certificate, or returns "". It also names other nodes whose
// certificates have expired. Those nodes cannot report the problem themselves, because no node accepts their
// connections. A nil Store returns "".
func (s *Store) Problem() string {
	if s == nil {
		return ""
	}
	var problems []string
	id, now := s.identity.Load(), time.Now()
	if end := id.nodes.validUntil(id.verified); now.After(end) {
		problems = append(problems, "its certificate expired at "+end.UTC().Format(time.RFC3339))
	}
	if hosts := s.missingHosts(id); len(hosts) > 0 {
		problems = append(problems, fmt.Sprintf("it advertises %s, which its certificate does not cover, so clients reject it", strings.Join(hosts, ", ")))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, addr := range slices.Sorted(maps.Keys(s.peerFailures)) {
		if f := s.peerFailures[addr]; f.isRecent() && reasonOf(f.err) == reasonExpired {
			problems = append(problems, fmt.Sprintf("the node at %s presents a certificate that is expired or not yet valid", addr))
		}
	}
	return strings.Join(problems, "; ")
}

// missingHosts returns the advertised hosts for which the certificate is not valid.
func (s *Store) missingHosts(id *identity) []string {
	return slices.DeleteFunc(slices.Clone(s.cfg.Hosts), func(host string) bool { return id.chain[0].VerifyHostname(host) == nil })
}

// peerFailure is a handshake with another node that failed because of a certificate.
type peerFailure struct {
	err  error
	time time.Time
}

func (f peerFailure) isRecent() bool { return time.Since(f.time) <= peerFailureTTL }

// PeerProblem describes why the handshakes with the node at an IP address and port fail, or returns "". The subject of
// the text is that node. A nil Store returns "".
func (s *Store) PeerProblem(addr string) string {
	if s == nil {
		return ""
	}
	s.mu.Lock()
	f, ok := s.peerFailures[addr]
	s.mu.Unlock()
	if !ok || !f.isRecent() {
		return ""
	}
	invalid, _ := errors.AsType[x509.CertificateInvalidError](f.err)
	switch reason := reasonOf(f.err); {
	case reason == reasonExpired && f.time.Before(invalid.Cert.NotBefore):
		return fmt.Sprintf("its certificate is not valid until %s; check the clocks", invalid.Cert.NotBefore.UTC().Format(time.RFC3339))
	case reason == reasonExpired:
		return "its certificate expired at " + invalid.Cert.NotAfter.UTC().Format(time.RFC3339)
	case reason == reasonNotANode:
		return "its certificate lacks the DNS name " + s.cfg.NodeName
	case reason == reasonUntrusted:
		return "its certificate is not signed by a trusted CA"
	default:
		return fmt.Sprintf("it rejects the certificate that is presented to it (%v)", f.err)
	}
}

// isAlert reports whether the peer has ended the connection with a TLS alert. crypto/tls exports no type for that.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

// noteHandshake records the outcome of a handshake that this node started.
func (s *Store) noteHandshake(addr string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.peerFailures, func(_ string, f peerFailure) bool { return !f.isRecent() })
	switch {
	case err == nil && !isAlert(s.peerFailures[addr].err): // Only a response shows that the peer has accepted this node.
		delete(s.peerFailures, addr)
	case err != nil && reasonOf(err) != reasonHandshake:
		s.peerFailures[addr] = peerFailure{err, time.Now()}
	}
}

// noteResponse records the outcome of the first read after such a handshake. In TLS 1.3, the server checks the client's
// certificate only after the client has finished its handshake.
func (s *Store) noteResponse(addr string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		delete(s.peerFailures, addr)
	case isAlert(err):
		s.peerFailures[addr] = peerFailure{err, time.Now()}
	}
}
