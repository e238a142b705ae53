package httpapi

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/streamhouse/streamhouse/auth"
)

func TestUnknownNameIsRejectedForBrowsersButNotForScrapers(t *testing.T) {
	f := newFixture(t)
	const network, loopback, topics = "192.0.2.1:8080", "127.0.0.1:8080", "/api/v1/topics"
	listed := Hosts{Listed: []string{"console.example"}}
	browser := http.Header{"Accept-Language": {"en"}}
	prometheus := http.Header{"X-Prometheus-Scrape-Timeout-Seconds": {"10"}}
	for _, c := range []struct {
		name        string
		hosts       Hosts
		local, path string
		header      http.Header
		allowed     bool
	}{
		{"an application", Hosts{}, network, topics, nil, true},
		{"Node.js, or a browser behind TLS", Hosts{}, network, topics, http.Header{"Accept-Language": {"*"}, "Sec-Fetch-Mode": {"cors"}}, true},
		{"a browser", Hosts{}, network, topics, browser, false},
		{"a page that clears its language", Hosts{}, network, topics, http.Header{"Accept-Language": {""}}, false},
		{"a browser with an advertised name", Hosts{Advertised: []string{"shop.example"}}, network, topics, browser, true},
		{"an application that the list lacks", listed, network, topics, nil, false},
		{"Prometheus", listed, network, "/metrics", prometheus, true},
		{"an agent behind a local proxy", Hosts{}, loopback, "/metrics", http.Header{"Accept": {"text/plain;version=0.0.4"}}, true},
		{"an OpenMetrics agent", listed, network, "/metrics", http.Header{"Accept": {"application/openmetrics-text"}}, true},
		{"a scraper's header on another route", listed, network, topics, prometheus, false},
		{"a page that imitates a scraper", listed, network, "/metrics", http.Header{"Accept-Language": {"en"}, "Accept": {"text/plain"}}, false},
		{"another client of the metrics", Hosts{}, loopback, "/metrics", http.Header{"Accept": {"*/*"}}, false},
	} {
		local := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.local))
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, local)
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://shop.example:8080"+c.path, nil)
		r.Header = c.header
		err := c.hosts.Check(r, f.auth, auth.Caller{})
		assert.Equal(t, c.allowed, err == nil, "%s: %v", c.name, err)
	}
}
