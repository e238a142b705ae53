package integration_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// After a power cut, the first node that returns has applied nothing, but its log names the voters.
func TestFirstNodeAfterPowerCutNamesTheMissingVoters(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"shards": "1"})})
	id, first := c.Status().GetClusterId(), c.Nodes[0]
	waitState(t, first, "ok", "")
	c.KillAll()
	first.Start()
	const missing = "needs 2 of its voters n1, n2, n3, and is missing n2, n3"
	harness.Eventually(t, syncTimeout, "/ready names the cluster and the voters", func(ctx context.Context) error {
		if _, reason, err := first.Readiness(ctx); err != nil || !strings.Contains(reason, id+"), which "+missing) {
			return fmt.Errorf("the reason is %q: %w", reason, err)
		}
		return nil
	})
	out, errOut, code := runCLI(t.Context(), t, first, "cluster", "status")
	require.Zero(t, code, errOut)
	for _, text := range []string{id, missing, "1 of 3 voters alive"} {
		require.Contains(t, out, text)
	}
	waitLogged(t, first, `missing_voters="[n2 n3]"`)
}

func TestStatusNamesAListenerAtItsLimit(t *testing.T) {
	t.Parallel()
	const limit = 20
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: map[string]string{"max-connections": fmt.Sprint(limit)}})
	kafka, n := c.ListenKafka()[0], c.Nodes[0]
	c.Start()
	c.WaitInSync(syncTimeout)
	for range limit {
		conn, err := new(net.Dialer).DialContext(callContext(t), "tcp", kafka)
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
	}
	waitState(t, n, "degraded", "n1 rejects new client connections: its listener "+kafka+" has reached the limit of 20 connections")
	require.Equal(t, 1, int(c.MustSum("streamhouse_connection_limit_reached", harness.Labels{"limit": "max_connections"})))
}
