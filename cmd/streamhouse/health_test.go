package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/certs"
)

func TestHealthCommand(t *testing.T) {
	t.Setenv("HTTP_PROXY", "http://127.0.0.1:1")
	var status int
	var body string
	hangs := false
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hangs {
			<-r.Context().Done()
			return
		}
		if r.Method != http.MethodGet || r.URL.Path != "/ready" {
			status = http.StatusNotFound
		}
		w.WriteHeader(status)
		_, _ = w.Write([]byte(body))
	}))
	defer node.Close()
	addr := node.Listener.Addr().String()

	status, body = http.StatusOK, `{"status":"ready"}`
	require.Equal(t, result{exitOK, "ready\n", ""}, runWith(t.Context(), "health", "--http-addr", addr))
	status, body = http.StatusServiceUnavailable, `{"status":"not_ready","reason":"the node is starting"}`
	require.Equal(t, result{exitFailed, "", "streamhouse: " + addr + " is not ready: the node is starting\n"},
		runWith(t.Context(), "health", "--http-addr", addr))
	status, body = http.StatusNotFound, "no node"
	require.Equal(t, result{exitFailed, "", "streamhouse: " + addr + " is not ready: status 404 Not Found\n"},
		runWith(t.Context(), "health", "--http-addr", addr))
	hangs = true
	r := runWith(t.Context(), "health", "--http-addr", addr, "--timeout", "50ms")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "failed to reach "+addr)
	node.Close()
	r = runWith(t.Context(), "health", "--http-addr", addr)
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "failed to reach "+addr)
	for _, invalidArgs := range [][]string{{"--timeout", "0s"}, {"--http-addr", "a b"}, {"here"}} {
		require.NotEqual(t, exitOK, runWith(t.Context(), append([]string{"health"}, invalidArgs...)...).code)
	}
}

// This test uses a fake cluster. The Helm chart's test covers --may-stop and --above against real servers.
func TestMayStopAndAboveFlags(t *testing.T) {
	s := newShell(t)
	require.Contains(t, s.ok("", "health", "--may-stop"), "safe to stop: a cluster of fewer than 3 nodes")
	require.Contains(t, s.run("", "health", "--may-stop").stderr, "checking node n1 of cluster test at "+s.node.Addr())
	for line, want := range map[string]string{
		"health --addr NODE":                       "--addr requires --may-stop",
		"health --may-stop --addr NODE,NODE":       "only the node to stop",
		"health --may-stop --http-addr NODE":       "were all set",
		"cluster decommission":                     "missing argument NODE",
		"cluster decommission n2 --above 3 --wait": "not both",
		"cluster decommission --above 0 --wait":    "at least 1",
		"cluster decommission --above 3":           "requires --wait",
		"cluster decommission --above 1 --wait":    "n1 is not named NAME-NUMBER",
	} {
		r := s.run("", strings.Fields(strings.ReplaceAll(line, "NODE", s.node.Addr()))...)
		require.NotEqual(t, exitOK, r.code, line)
		require.Contains(t, r.stderr, want)
	}
	require.NotContains(t, s.cluster.Calls(), "DecommissionNode")
}

func TestStoppingNodeCountsAsDown(t *testing.T) {
	node := func(id string, state client.NodeState, status int) client.Node {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		t.Cleanup(srv.Close)
		return client.Node{ID: id, State: state, Alive: true, HTTPAddr: srv.Listener.Addr().String()}
	}
	c := client.Cluster{AskedNode: "itself", Nodes: []client.Node{
		node("stops", client.NodeActive, http.StatusServiceUnavailable),
		node("itself", client.NodeActive, http.StatusServiceUnavailable),
		node("drains", client.NodeDraining, http.StatusServiceUnavailable),
		node("ready", client.NodeActive, http.StatusOK),
		node("wants TLS", client.NodeActive, http.StatusBadRequest),
	}}
	for try := 0; try < 60 && c.Nodes[0].Alive; try++ { // a probe may time out
		markUnreadyNodesDown(t.Context(), c, certs.ClientFiles{})
	}
	for _, n := range c.Nodes {
		require.Equal(t, n.ID != "stops", n.Alive, n.ID)
	}
}
