package node

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAPIIsOffByDefault(t *testing.T) {
	url := startHTTPServer(t, httpConfig{Ready: alwaysReady})
	for _, path := range []string{"/api/v1/topics", "/ui/"} {
		status, _, _ := httpGet(t, url+path, "")
		require.Equal(t, http.StatusNotFound, status, path)
	}
	_, body, _ := httpGet(t, url, "text/html")
	require.Contains(t, body, "/metrics")
	_, body, _ = httpGet(t, url, "application/json")
	require.Contains(t, body, "/metrics")
	status, body, _ := httpGet(t, url+"/subjects", "")
	require.Equal(t, http.StatusNotFound, status)
	require.Contains(t, body, "start it with --http-api")
	_, body, _ = httpGet(t, url+"/registry/subjects", "application/vnd.schemaregistry.v1+json")
	require.Contains(t, body, "routes are at the root")
}

func TestAPIReportsWhatTheNodeWaitsFor(t *testing.T) {
	dir := t.TempDir()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	n := startNode(t, testConfig(t, "n1", dir, map[string]string{"http-api": "true", "bootstrap-expect": "3"}))
	url := "http://" + n.cfg.HTTPAddr
	require.True(t, waitFor(func() bool {
		_, reason := n.ready()
		return strings.Contains(reason, "waiting for")
	}))
	status, body, _ := httpGet(t, url+"/api/v1/cluster", "")
	require.Equal(t, http.StatusServiceUnavailable, status)
	require.Contains(t, body, "node n1 is starting: waiting for")
	status, _, _ = httpGet(t, url+"/api/v1/session", "")
	require.Equal(t, http.StatusOK, status)

	_, body, _ = httpGet(t, url, "text/html,*/*")
	require.Contains(t, strings.ToLower(body), "<!doctype html>", "a browser is redirected to the console")
	_, body, _ = httpGet(t, url, "*/*")
	require.Contains(t, body, "/metrics")
	_, body, _ = httpGet(t, url, "application/vnd.schemaregistry.v1+json")
	require.Equal(t, "{}", body)
	status, body, _ = httpGet(t, url+"/subjects", "")
	require.Equal(t, http.StatusInternalServerError, status)
	require.Contains(t, body, "node n1 is starting: waiting for")
}

// echoAPI is an API with a path prefix, which responds with the path that it receives.
type echoAPI string

func (a echoAPI) PathPrefix() string { return string(a) }

func (echoAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = w.Write([]byte("api " + r.URL.EscapedPath()))
}

func TestPathPrefix(t *testing.T) {
	url := startHTTPServer(t, httpConfig{Ready: alwaysReady, API: echoAPI("/a/logs")})
	for path, want := range map[string]string{
		"/a/logs":                     `src="/a/logs/ui/assets/app.js"`,
		"/ui/topics":                  `src="/a/logs/ui/assets/app.js"`,
		"/a/logs/ui/assets/icon.svg":  "<svg",
		"/a/logs/api/v1/groups/x%2Fy": "api /api/v1/groups/x%2Fy",
		"/api/v1/topics":              "api /api/v1/topics",
		"/a/logs/subjects":            "api /subjects",
		"/a/logs/metrics":             "404 page not found",
		"/a/logs2/api/v1/topics":      "404 page not found",
	} {
		_, body, _ := httpGet(t, url+path, "text/html")
		require.Contains(t, body, want, path)
	}
}

func TestOnlyProbesRespondToTheNameOfAnotherSite(t *testing.T) {
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	n := startNode(t, testConfig(t, "n1", t.TempDir(), map[string]string{
		"http-api": "true", "http-path-prefix": "/p", "metrics-public": "true", "advertise-client-addr": "n1.example:50051",
	}))
	n.waitReady()
	get := func(host, path string) int {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.cfg.HTTPAddr+path, nil)
		require.NoError(t, err)
		req.Host = host
		res, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		return res.StatusCode
	}
	for _, path := range []string{"/", "/metrics", "/debug/pprof/cmdline", "/ui/", "/p/ui/", "/api/v1/topics", "/p/api/v1/topics", "/subjects"} {
		require.Equal(t, http.StatusForbidden, get("shop.example:8080", path), path)
		for _, host := range []string{"localhost:8080", "broker:8080", "n1.example:8080", "10.0.0.1"} {
			require.Equal(t, http.StatusOK, get(host, path), "%s%s", host, path)
		}
	}
	for _, path := range []string{"/health", "/live", "/ready"} {
		require.Equal(t, http.StatusOK, get("shop.example:8080", path), path)
	}
}
