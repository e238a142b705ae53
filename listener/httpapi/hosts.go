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
	// Listed is the value of --http-hosts. Without it, the node cannot know all of its names beyond loopback, so there
	// it checks only the requests of browsers, and applications keep their access.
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
	local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	checksAllClients := len(h.Listed) > 0 || ok && isLoopback(local.String())
	if !isBrowserWithoutTLS(r) && (!checksAllClients || isScrape(r)) {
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

// isBrowserWithoutTLS reports whether a browser has sent a request to an http:// URL that does not name loopback, as
// it does in DNS rebinding. A page can change Accept-Language but cannot remove it, and cannot add Sec-Fetch-Mode,
// which browsers omit for such a URL. The fetch of Node.js sends both headers, and most other libraries send neither.
func isBrowserWithoutTLS(r *http.Request) bool {
	return len(r.Header.Values("Accept-Language")) > 0 && r.Header.Get("Sec-Fetch-Mode") == ""
}

// isScrape reports whether a request asks for the metrics in the way that monitoring agents do. They often find a node
// under a name that the node does not know.
func isScrape(r *http.Request) bool {
	accept := r.Header.Get("Accept")
	return r.URL.Path == "/metrics" && (r.Header.Get("X-Prometheus-Scrape-Timeout-Seconds") != "" ||
		strings.Contains(accept, "text/plain") || strings.Contains(accept, "application/openmetrics-text"))
}
