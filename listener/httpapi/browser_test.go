package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/access"
)

func TestOtherOriginsAndHostsAreRejected(t *testing.T) {
	f := newUnstartedFixture(t, Config{Hosts: Hosts{Listed: []string{"Console.example"}, Advertised: []string{"n1.example"}}})
	f.start()
	for _, c := range []struct {
		name    string
		header  http.Header
		allowed bool
	}{
		{"curl", http.Header{}, true},
		{"the console", http.Header{"Sec-Fetch-Site": {"same-origin"}}, true},
		{"the address bar", http.Header{"Sec-Fetch-Site": {"none"}}, true},
		{"another site", http.Header{"Sec-Fetch-Site": {"cross-site"}}, false},
		{"another port", http.Header{"Sec-Fetch-Site": {"same-site"}}, false},
		{"own origin", http.Header{"Origin": {f.http.URL}}, true},
		{"another origin", http.Header{"Origin": {"http://other.example"}}, false},
		{"another origin's port", http.Header{"Host": {"localhost:1"}, "Origin": {"http://localhost:2"}}, false},
		{"own referrer", http.Header{"Referer": {f.http.URL + "/topics"}}, true},
		{"an image on another site", http.Header{"Referer": {"http://other.example/"}}, false},
		{"a sandboxed page", http.Header{"Origin": {"null"}}, false},
		{"an HTTPS proxy", http.Header{"Sec-Fetch-Site": {"same-origin"}, "Origin": {"https://proxy.example"}}, true},
		{"an HTTP proxy", http.Header{"Origin": {"http://proxy.example"}, "X-Forwarded-Host": {"proxy.example"}}, true},
		{"a forwarded port", http.Header{"Host": {"localhost:9999"}}, true},
		{"IPv6", http.Header{"Host": {"[::1]:9999"}}, true},
		{"a listed name", http.Header{"Host": {"console.EXAMPLE.:80"}}, true},
		{"an advertised name", http.Header{"Host": {"n1.example:8080"}}, true},
		{"a container", http.Header{"Host": {"broker:8080"}}, true},
		{"a rebound name", http.Header{"Host": {"other.example"}, "Sec-Fetch-Site": {"same-origin"}}, false},
		{"a name that starts with localhost", http.Header{"Host": {"localhost.example"}}, false},
	} {
		f.header = c.header
		want := map[bool]int{true: http.StatusOK, false: http.StatusForbidden}[c.allowed]
		assert.Equal(t, want, f.do(http.MethodGet, "/session", "").status, c.name)
	}
}

func TestAnyHostIsAcceptedOnlyIfCredentialsAreRequired(t *testing.T) {
	f := newFixture(t)
	f.header.Set("Host", "proxy.example")
	require.Contains(t, f.do(http.MethodGet, "/session", "").requireError(http.StatusForbidden, "PERMISSION_DENIED").Message, "--http-hosts")
	f.enforce("alice")
	call[Session](f, http.MethodGet, "/session", "")
	f.enforce("bob", access.ACL{User: access.Anonymous, Type: access.Topics, Name: "public", Operation: access.Read})
	f.do(http.MethodGet, "/session", "").requireError(http.StatusForbidden, "PERMISSION_DENIED")
}
