package config

import (
	"maps"
	"net"
	"net/url"
	"slices"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/certs"
)

// NoAdminSocket is the value of --admin-socket that disables the socket.
const NoAdminSocket = "off"

// OnNetwork reports whether any listener is on a non-loopback address and --insecure is not set.
func (c *Config) OnNetwork() bool {
	return !c.Insecure && slices.ContainsFunc(c.listeners(), func(l listener) bool {
		host, _, _ := net.SplitHostPort(l.addr) // Validate reports a malformed address
		return !isLoopback(host)
	})
}

// completeAccess sets the default of --initial-security, so that a new cluster on a network enforces ACLs from the
// start.
func (c *Config) completeAccess() {
	switch {
	case c.InitialSecurity != "":
	case c.OnNetwork():
		c.InitialSecurity = string(access.Enforce)
	default:
		c.InitialSecurity = string(access.Off)
	}
}

// ChosenSecurity returns the value of --initial-security, or "" if that setting has its default.
func (c *Config) ChosenSecurity() access.Mode {
	if slices.ContainsFunc(c.given, func(g SourcedValue) bool { return g.Name == "initial-security" && g.Value != "" }) {
		return access.Mode(c.InitialSecurity)
	}
	return ""
}

// AdvertisedHosts returns the host names and addresses that this node advertises to clients.
func (c *Config) AdvertisedHosts() []string {
	addrs := []string{c.AdvertisedClient(c.GRPCAddr), c.Advertised(c.HTTPAddr)}
	for name, addr := range c.KafkaAddr {
		addrs = append(addrs, c.AdvertisedKafka(name, addr))
	}
	hosts := make(map[string]bool)
	for _, addr := range addrs {
		host, _, _ := net.SplitHostPort(addr) // already validated
		hosts[host] = true
	}
	return slices.Sorted(maps.Keys(hosts))
}

// AllLoopback reports whether the host of every HOST:PORT is a loopback address or localhost. It skips empty strings.
func AllLoopback(addrs ...string) bool {
	return !slices.ContainsFunc(addrs, func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr)
		return addr != "" && !isLoopback(host)
	})
}

func (c *Config) validateOIDC() error {
	if c.OIDC.Issuer == "" && c.OIDC.Audience == "" {
		return nil
	}
	switch u, err := url.Parse(c.OIDC.Issuer); {
	case err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && (u.Scheme != "http" || !isLoopback(u.Hostname())):
		return invalid("oidc-issuer", "must be an https:// URL that matches the iss claim of the tokens")
	case c.OIDC.Audience == "":
		return invalid("oidc-audience", "is required with --oidc-issuer; without it, tokens issued for other services would be accepted")
	}
	return nil
}

// NeedsCredentials reports whether the node rejects unauthenticated clients even if the cluster does not enforce ACLs.
func (c *Config) NeedsCredentials() bool {
	return !c.TLS.OpenToClients() || !c.TLS.ClientPlaintext && c.OnNetwork()
}

// FirstAdmin reads the file named by --bootstrap-admin-file. It returns nil if the flag is not set.
func (c *Config) FirstAdmin() (*auth.FirstAdmin, error) {
	if c.BootstrapAdminFile == "" {
		return nil, nil
	}
	line, err := certs.ReadSecret(c.BootstrapAdminFile)
	if err != nil {
		return nil, invalid("bootstrap-admin-file", "%s", err)
	}
	first, err := auth.ParseFirstAdmin(line)
	if err != nil {
		return nil, invalid("bootstrap-admin-file", "%s: %s", c.BootstrapAdminFile, err)
	}
	return &first, nil
}
