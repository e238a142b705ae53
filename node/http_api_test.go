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
