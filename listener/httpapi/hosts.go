package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Hosts holds the domain names under which clients reach a node that needs no credentials.
//
// In DNS rebinding, a site points its own name at the node's address, so that the browser treats the two as one origin.
// Only the Host header reveals that.
type Hosts struct {
	// Listed is the value of --http-hosts. Without it, the node cannot know all of its names beyond loopback, so it
	// checks only the connections that arrive on loopback.
	Listed []string
	// Advertised holds the hosts in the addresses that the node advertises.
	Advertised []string
}

// Check rejects a request for a name that may belong to another site. peer is the client of the request's connection.
// Any name is accepted if the node requires credentials, which the site lacks, or uses TLS, which fails for the site's
// name.
func (h Hosts) Check(r *http.Request, a *auth.Authorizer, peer auth.Caller) error {
	name := hostName(r.Host)
	if h.contains(name) || peer.Encrypted() || a.MustAuthenticate(peer) {
		return nil
	}
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); len(h.Listed) == 0 && (!ok || !isLoopback(local.String())) {
		return nil
	}
	return reason.New(reason.PermissionDenied,
		"this node needs no credentials, so it rejects the unknown host name %.200q; use localhost, or add the name to --http-hosts", name)
}

// contains reports whether a name cannot belong to another site. An IP address involves no DNS, and nobody can register
// a name without a dot, such as that of a container.
func (h Hosts) contains(name string) bool {
	if _, err := netip.ParseAddr(name); err == nil || !strings.Contains(name, ".") || strings.HasSuffix(name, ".localhost") {
		return true
	}
	matches := func(host string) bool { return hostName(host) == name }
	return slices.ContainsFunc(h.Listed, matches) || slices.ContainsFunc(h.Advertised, matches)
}
