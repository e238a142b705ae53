package config

import (
	"cmp"

	"github.com/streamhouse/streamhouse/internal/certs"
)

// completeTLS fills in the TLS settings that have no fixed default.
func (c *Config) completeTLS() {
	mode := certs.ModeOff
	if c.TLS.CertFile != "" {
		mode = certs.ModeRequire
		// Default the connection limits only with TLS, so that an upgrade does not limit existing plaintext clusters.
		c.MaxConnections, c.MaxConnectionsPerHost = cmp.Or(c.MaxConnections, 10_000), cmp.Or(c.MaxConnectionsPerHost, 1000)
	}
	c.TLS.Mode = cmp.Or(c.TLS.Mode, mode)
	c.TLS.NodeName = cmp.Or(c.TLS.NodeName, certs.DefaultNodeName(c.ClusterName))
}

// validateTLS checks that all files required for TLS are specified. It does not read them.
func (c *Config) validateTLS() error {
	t := &c.TLS
	switch {
	case cmp.Or(t.CertFile, t.KeyFile, t.CAFile, t.ClientCAFile, t.GossipKeyFile) == "" && t.Mode == certs.ModeOff:
		return nil
	case t.CertFile == "":
		return invalid("tls-cert-file", "is required by the other TLS settings; streamhouse tls init creates a certificate")
	case t.KeyFile == "":
		return invalid("tls-key-file", "is required; specify the private key for %s", t.CertFile)
	case t.CAFile == "":
		return invalid("tls-ca-file", "is required; specify the CA that signed %s", t.CertFile)
	case t.GossipKeyFile == "" && t.Mode != certs.ModeOff:
		return invalid("gossip-key-file", "is required; generate a key with \"streamhouse tls init\" or \"openssl rand -base64 32\" and use it on all nodes")
	}
	return nil
}

// insecureReason explains why a listener accepts plaintext and how to require TLS. It returns "" if the listener
// accepts only TLS.
func (c *Config) insecureReason(flag string) string {
	forNodes := flag == "raft-addr" || flag == "gossip-addr"
	switch {
	case c.TLS.CertFile == "":
		return "has no TLS; add --tls-cert-file (see streamhouse tls init)"
	case forNodes && c.TLS.Mode != certs.ModeRequire:
		return "accepts plaintext; set --tls-mode require"
	case !forNodes && c.TLS.ClientPlaintext:
		return "accepts plaintext; remove --client-plaintext"
	}
	return ""
}

// AdvertisedClient returns the address at which gRPC clients reach this node.
func (c *Config) AdvertisedClient(listenAddr string) string {
	return cmp.Or(withBoundPort(c.AdvertiseClientAddr, listenAddr), c.Advertised(listenAddr))
}

// Certs returns the configuration of this node's certificates.
func (c *Config) Certs() certs.Config {
	return certs.Config{Settings: c.TLS, Hosts: c.AdvertisedHosts()}
}
