//go:build root

package harness

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A host with a limited link still reaches the test process and the other hosts, but no faster than the limit allows.
func TestLimitLink(t *testing.T) {
	t.Parallel()
	const bitsPerSecond, bodyBytes = 4_000_000, 300_000
	h := newHosts(t)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	require.NoError(t, server.Listener.Close())
	var err error
	server.Listener, err = new(net.ListenConfig).Listen(t.Context(), "tcp", h.Gateway()+":0")
	require.NoError(t, err)
	server.Start()
	defer server.Close()
	a, b := &Node{ID: "a", GRPCAddr: h.add("a") + ":1"}, &Node{ID: "b", GRPCAddr: h.add("b") + ":1"}
	upload := fmt.Sprintf("head -c %d /dev/zero | curl -fsS --noproxy '*' --data-binary @- %s", bodyBytes, server.URL)
	h.run(a.ID, upload) // fills the ARP caches

	h.LimitLink(a, bitsPerSecond, 50*time.Millisecond)
	h.LimitLink(b, bitsPerSecond, 50*time.Millisecond)
	start := time.Now()
	h.run(a.ID, upload)
	require.Greater(t, time.Since(start), 8*bodyBytes*time.Second/bitsPerSecond/2)
	// Nothing listens on b, so only a reset that has passed both routers can refuse the connection.
	h.run(a.ID, fmt.Sprintf("curl -v --noproxy '*' %s 2>&1 | grep -q refused", b.GRPCAddr))
}
