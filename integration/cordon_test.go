package integration_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// A cordon takes all leaderships from one node of three, and outlasts a restart of the cluster.
func TestCordonKeepsLeadersOffANode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	c.WaitInSync(syncTimeout)
	run := func(want int, args ...string) string {
		t.Helper()
		out, errOut, code := runCLI(t.Context(), t, c.Nodes[1], append(args, "--timeout", syncTimeout.String())...)
		require.Equal(t, want, code, errOut)
		return out + errOut
	}
	run(0, "cluster", "cordon", "n1", "--wait")
	require.Contains(t, run(0, "cluster", "events"), "Node n1 was cordoned.")

	c.KillAll()
	c.Start()
	require.Regexp(t, `Cordoned +n1`, run(0, "cluster", "status", "--wait", "ok"))
	require.Contains(t, run(0, "cluster", "cordon", "n1", "--wait", "-o", "json"), `"changed": false`)
	require.Contains(t, run(0, "cluster", "uncordon", "n1"), "n1 can lead again")
}
