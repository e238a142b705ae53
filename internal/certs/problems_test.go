package certs_test

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/certs"
)

func TestProblemNamesMissingHosts(t *testing.T) {
	n := newNode(t, certs.ModeRequire)
	hosts := []string{"192.0.2.7", "2001:db8::7", "a.pods.example", "a.b.pods.example", "LB.example"}
	n.setPair(must(ca.Node(nodeName, []string{"192.0.2.7", "*.pods.example", "lb.example"}, time.Hour)))
	n.Store = must(certs.Open(certs.Config{Settings: n.Settings, Hosts: hosts, Registerer: n.reg}))
	require.Contains(t, n.Problem(), "it advertises 2001:db8::7, a.b.pods.example, which")
	require.Equal(t, 2, int(n.metric("certificate_missing_hosts", "")))

	n.setPair(must(ca.Node(nodeName, hosts, time.Hour)))
	n.Reload()
	require.Empty(t, n.Problem())
	require.Zero(t, n.metric("certificate_missing_hosts", ""))
	require.Empty(t, (*certs.Store)(nil).Problem())
}

func TestProblemNamesExpiredCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		<-time.After(time.Until(ca.Cert.NotBefore.Add(48 * time.Hour))) // the virtual clock starts before the CA is valid
		open := func(lifetime time.Duration) *node {
			n := newNode(t, certs.ModeRequire)
			n.setPair(must(ca.Node(nodeName, []string{"n1.example"}, lifetime)))
			return n.open()
		}
		expiring, other := open(time.Hour), open(24*time.Hour)
		dial := func() {
			client, server := net.Pipe()
			accepted := expiring.Port(nodeProtocol).Accept(server)
			go func() { _, _ = accepted.Read(make([]byte, 1)) }()
			_, _ = other.Port(certs.Protocol{Name: "raft", NodesOnly: true, ReportsPeers: true}).Connect(t.Context(), client)
			_, _ = client.Close(), accepted.Close()
		}
		dial()
		require.Empty(t, expiring.Problem()+other.Problem())

		<-time.After(2 * time.Hour)
		require.Contains(t, expiring.Problem(), "its certificate expired at ")
		dial()
		require.Contains(t, other.Problem(), "presents a certificate that is expired")
		require.Contains(t, other.PeerProblem("pipe"), "its certificate expired at ")
		<-time.After(2 * time.Minute)
		require.Empty(t, other.PeerProblem("pipe"))
		require.Empty(t, other.Problem(), "the peer is no longer dialed")

		dial()
		expiring.setPair(must(ca.Node(nodeName, []string{"n1.example"}, time.Hour)))
		expiring.Reload()
		dial()
		require.Empty(t, expiring.Problem()+other.Problem())
	})
}

func TestPeerProblemNamesRejectionOfOwnCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		<-time.After(time.Until(ca.Cert.NotBefore.Add(48 * time.Hour))) // the virtual clock starts before the CA is valid
		expiring, other := newNode(t, certs.ModeRequire), newNode(t, certs.ModeRequire)
		expiring.setPair(must(ca.Node(nodeName, nil, time.Hour)))
		other.setPair(must(ca.Node(nodeName, nil, 24*time.Hour)))
		expiring, other = expiring.open(), other.open()
		exchange := func() {
			client, server := net.Pipe()
			accepted := other.Port(nodeProtocol).Accept(server)
			go func() { _, _ = accepted.Write([]byte{0}) }()
			c := must(expiring.Port(certs.Protocol{Name: "raft", NodesOnly: true, ReportsPeers: true}).Connect(t.Context(), client))
			_, _ = c.Read(make([]byte, 1))
			_, _ = c.Close(), accepted.Close()
		}
		<-time.After(2 * time.Hour)
		exchange()
		require.Contains(t, expiring.PeerProblem("pipe"), "it rejects the certificate that is presented to it (remote error: tls: expired")

		expiring.setPair(must(ca.Node(nodeName, nil, time.Hour)))
		expiring.Reload()
		exchange()
		require.Empty(t, expiring.PeerProblem("pipe"))
	})
}
