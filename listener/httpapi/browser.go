package httpapi

import (
	"cmp"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// checkBrowser rejects a request that a page of another site has made the user's browser send. Such a request could
// use the browser's cookie, client certificate, or access to loopback.
func (x *exchange) checkBrowser() error {
	if !isSameOrigin(x.r) {
		return reason.New(reason.PermissionDenied, "requests from other origins are not allowed; a proxy must pass on the Host header or set X-Forwarded-Host")
	}
	return x.s.cfg.Hosts.Check(x.r, x.s.auth, x.peer)
}

// isSameOrigin reports whether a request comes from the node's own pages, from the address bar, or from a client that
// is not a browser. Unlike http.CrossOriginProtection, it also checks GET requests, because a search or a tail uses the
// node's resources even if the page cannot read the response. One gap remains: on plain HTTP beyond loopback, a page
// that suppresses its referrer can send a GET request that looks like one from curl.
func isSameOrigin(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site == "same-origin" || site == "none"
	}
	// Browsers send Sec-Fetch-Site only to HTTPS and loopback addresses, and no Origin for an image or a no-cors fetch.
	origin := cmp.Or(r.Header.Get("Origin"), r.Referer())
	if origin == "" {
		return true
	}
	u, err := url.Parse(origin)
	if err != nil || u.Host == "" {
		return false
	}
	// A page cannot forge X-Forwarded-Host, because a custom header requires a preflight request, which always fails.
	return strings.EqualFold(u.Host, r.Host) || strings.EqualFold(u.Host, r.Header.Get("X-Forwarded-Host"))
}

// hostName returns the canonical name in a Host header.
func hostName(host string) string {
	return strings.TrimSuffix(strings.ToLower((&url.URL{Host: host}).Hostname()), ".")
}

func isLoopback(addr string) bool {
	a, err := netip.ParseAddrPort(addr)
	return err == nil && a.Addr().IsLoopback()
}

// RequestCaller returns the caller of a request that has arrived on the connection of peer. If a reverse proxy has
// forwarded the request, the certificate is the proxy's, and must not give its permissions to every visitor.
// X-Forwarded-Proto alone does not count, because a sidecar adds it to the requests of its own application.
func RequestCaller(peer auth.Caller, r *http.Request) auth.Caller {
	if slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-Ip"},
		func(name string) bool { return r.Header.Get(name) != "" }) {
		return peer.BehindProxy()
	}
	return peer
}

// isInsecureOrigin reports whether a request comes from a page for which no browser stores a Secure cookie.
func isInsecureOrigin(r *http.Request) bool {
	u, err := url.Parse(r.Header.Get("Origin"))
	if err != nil || u.Scheme != "http" {
		return false
	}
	name := hostName(u.Host)
	return !net.ParseIP(name).IsLoopback() && !strings.HasSuffix("."+name, ".localhost")
}
