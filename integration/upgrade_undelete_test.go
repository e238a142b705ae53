package integration_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// While an upgrade is held, a deletion is permanent and nothing can be undone, so the release can still take over.
// After the upgrade, a topic that the release has written can be restored.
func TestUndeleteNeedsAFinishedUpgrade(t *testing.T) {
	t.Parallel()
	older := releasesWith(func(r release) bool { return r.featureLevel < fsm.FeatureLevelUndelete })
	old := older[len(older)-1]
	u := &upgrade{Cluster: old.start(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(map[string]string{
		"shards": "1", "upload-interval": "200ms", "object-grace": "1s",
	})})}
	n, admin := u.Nodes[0], client.NewAdmin(u.Client(client.Config{}))
	run := func(wantCode int, args ...string) string {
		t.Helper()
		stdout, stderr, code := runCLI(callContext(t), t, n, args...)
		require.Equal(t, wantCode, code, "%v: %s", args, stderr)
		return stdout + stderr
	}
	switchTo := func(binary, window string) {
		n.Stop()
		n.SetFlag("undelete-window", window)
		u.restart(t, n, binary)
	}
	requireCommitted := func(want int64) {
		t.Helper()
		committed, err := admin.CommittedOffsets(callContext(t), "billing", "orders")
		require.NoError(t, err)
		require.Equal(t, want, committed[0].Offset)
	}
	orders := harness.NewLedger("orders")
	for _, l := range []*harness.Ledger{orders, harness.NewLedger("doomed")} {
		u.CreateTopic(l.Topic, 1, nil)
		u.ProduceN(l, harness.ProducerConfig{Name: l.Topic, Partitions: 1}, 1)
		waitInBucket(t, u.Cluster, l.Topic+"/0/")
	}
	require.NoError(t, admin.CommitOffsets(callContext(t), "billing", "orders", map[int32]client.Committed{0: {Offset: 7}}))
	_, err := admin.HoldUpgrade(callContext(t))
	require.NoError(t, err)

	switchTo(harness.Binary(t), "1h")
	require.Equal(t, old.featureLevel, u.Status().GetFeatureLevel())
	require.Contains(t, run(0, "topic", "delete", "doomed", "--yes"), "permanent")
	require.Empty(t, listDeletedTopics(t, u.Cluster).GetTopics())
	waitEvents(t, n, "delete topic doomed")
	waitNotInBucket(t, u.Cluster, "doomed/0/")
	run(0, "group", "reset", "billing", "--topic", "orders", "--to", "end", "--execute")
	for _, args := range [][]string{
		{"topic", "undelete", "doomed"},
		{"topic", "alter", "orders", "--config", "deletion.protection.enable=true"},
		{"group", "undo", "billing", "--execute"},
	} {
		require.Contains(t, run(1, args...), "feature level", args)
	}

	switchTo(old.binary(t), "")
	orders.Verify(t, n)
	requireCommitted(orders.Acked())

	switchTo(harness.Binary(t), "1h")
	u.finish(t)
	run(1, "topic", "undelete", "doomed")
	run(0, "topic", "delete", "orders")
	run(0, "topic", "undelete", "orders")
	orders.Verify(t, n)
	requireCommitted(orders.Acked())
}
