package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The metadata group and the shards of a single node elect their leaders without waiting for a timeout, both when the
// node bootstraps them and when it restarts.
func TestSingleNodeIsReadyBeforeARaftTimeout(t *testing.T) {
	t.Parallel()
	const timeout = 30 * time.Second
	cfg := testConfig(t, "n1", t.TempDir(), map[string]string{
		"raft-heartbeat-timeout": timeout.String(), "raft-election-timeout": timeout.String(), "raft-lease-timeout": timeout.String(),
	})
	started := time.Now()
	n := startNode(t, cfg)
	n.waitReady()
	n.createTopic()
	n.produce("a")
	require.Less(t, time.Since(started), timeout, "first start")
	n.stop()

	started = time.Now()
	n = startNode(t, cfg)
	n.waitReady()
	n.produce("b")
	require.Less(t, time.Since(started), timeout, "restart")
	require.Equal(t, "a b", n.consume())
}
