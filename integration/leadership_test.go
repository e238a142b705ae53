package integration_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// Whoever wins an election, the leadership ends up on the live node that serves the most clients.
func TestLeadershipGoesToNodesThatCanServeIt(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"shards": "4"})})
	c.ListenKafka()
	fit, full, unlisted := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	full.SetFlag("disk-min-free", "900TiB")
	unlisted.SetFlag("kafka-addr", "")
	c.Start()
	c.WaitInSync(syncTimeout)
	waitLeaders := func(want ...string) {
		t.Helper()
		harness.Eventually(t, syncTimeout, fmt.Sprint("the leaders are ", want), func(ctx context.Context) error {
			st, err := unlisted.ClusterStatus(ctx)
			var leaders []string
			for _, s := range st.GetShards() {
				leaders = append(leaders, s.GetLeader())
			}
			if err == nil && !slices.Equal(want, slices.Compact(slices.Sorted(slices.Values(leaders)))) {
				err = fmt.Errorf("the leaders are %q", leaders)
			}
			return err
		})
	}
	waitLeaders(fit.ID)

	fit.Kill()
	waitLeaders(unlisted.ID)
	waitState(t, unlisted, "degraded", "n3 leads shards 0-3 but lacks the listener kafka")

	fit.Start()
	waitLeaders(fit.ID)

	full.Stop()
	full.SetFlag("disk-min-free", "0")
	full.Start()
	waitLeaders(fit.ID, full.ID)
	waitState(t, fit, "ok", "")
}
