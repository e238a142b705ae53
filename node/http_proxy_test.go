package node

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"maps"
	"net/http"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/certs/issue"
)

func TestVisitorsOfAProxyDoNotGetItsCertificate(t *testing.T) {
	t.Parallel()
	const user = "admin"
	dir := issue.Dir(t.TempDir())
	_, err := dir.Issue(issue.Request{Hosts: []string{"127.0.0.1"}, Users: []string{user}, ValidFor: issue.Year})
	require.NoError(t, err)
	flags := dir.NodeFlags()
	maps.Copy(flags, map[string]string{"http-api": "true", "initial-security": "enforce", "shards": "1"})
	var n *Node
	started := startNode(t, testConfig(t, "n1", t.TempDir(), flags), func(created *Node) { n = created })
	require.Eventually(t, func() bool { return n.Ready(t.Context()) == nil }, waitTimeout, pollInterval)

	files := dir.User(user)
	certificate, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	require.NoError(t, err)
	socket := auth.WithCall(t.Context(), auth.SocketCaller(), "")
	require.NoError(t, n.auth.Admin().CreateUser(socket, user, true))
	token, _, err := n.auth.Admin().CreateToken(socket, user, "", 0)
	require.NoError(t, err)
	ca, err := os.ReadFile(files.CA)
	require.NoError(t, err)
	proxy := &http.Transport{TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool()}}
	require.True(t, proxy.TLSClientConfig.RootCAs.AppendCertsFromPEM(ca))
	t.Cleanup(proxy.CloseIdleConnections)
	get := func(path string, header http.Header, status int) string {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+started.cfg.HTTPAddr+path, nil)
		require.NoError(t, err)
		maps.Copy(req.Header, header)
		res, err := proxy.RoundTrip(req)
		require.NoError(t, err)
		body, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, status, res.StatusCode, "%s with %v: %.200s", path, header, body)
		return string(body)
	}
	sidecar := http.Header{"X-Forwarded-Proto": {"https"}}
	for _, path := range []string{"/api/v1/topics", "/subjects", "/metrics", "/debug/pprof/cmdline"} {
		get(path, nil, http.StatusOK)
		get(path, sidecar, http.StatusOK)
		for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-Ip"} {
			require.Contains(t, get(path, http.Header{name: {"visitor"}}, http.StatusUnauthorized), "a proxy has forwarded the request")
			get(path, http.Header{name: {"visitor"}, "Authorization": {"Bearer " + token}}, http.StatusOK)
		}
	}
	require.Contains(t, get("/api/v1/session", sidecar, http.StatusOK), `"proxy_identity":true`)
}
