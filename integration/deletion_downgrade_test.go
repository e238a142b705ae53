//go:build nightly

package integration_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// A node erases records from the log that a release wrote, and the release can then open that log again.
func TestDowngradeAfterExpiry(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) {
			t.Parallel()
			const marker = "written by the release"
			c := r.start(t, harness.Options{Plaintext: true, Flags: fastUploadFlags(map[string]string{
				"shards": "1", "log-retain-bytes": "1MiB", "checkpoint-bytes": "4MiB",
			})})
			c.CreateTopic("old", 1, nil)
			c.CreateTopic("orders", 1, nil)
			n := c.Nodes[0]
			harness.Eventually(t, syncTimeout, "the marker is written", func(ctx context.Context) error {
				_, err := produce(ctx, n, "old", 0, marker, 0)
				return err
			})
			c.WaitInSync(syncTimeout)
			n.Stop()
			require.ErrorContains(t, checkNoFileContains(n, marker), marker)

			// The load spreads the log over several WAL segments, so that the node also copies sealed ones.
			ledger := harness.NewLedger("orders")
			load := c.StartProducer(ledger, harness.ProducerConfig{Name: "load", Partitions: 1, RecordBytes: 2 << 10, Interval: 100 * time.Millisecond})
			n.Binary = harness.Binary(t)
			n.SetFlag("log-retain-age", "8s")
			n.Start()
			harness.Eventually(t, syncTimeout, "the node erases records", func(context.Context) error {
				if strings.Count(n.Logs(), "truncated the log by age") < 3 {
					return errors.New("the log has not been truncated three times")
				}
				return checkNoFileContains(n, marker)
			})
			n.Stop()

			n.Binary = r.binary(t)
			n.SetFlag("log-retain-age", "")
			replicas := c.Status().GetShards()[0].GetReplicas()
			n.Start()
			ledger.WaitAcked(t, 20, syncTimeout)
			load.Stop(t)
			c.WaitInSync(syncTimeout)
			ledger.Verify(t, c.Nodes...)
			for i, after := range c.Status().GetShards()[0].GetReplicas() {
				require.Equal(t, replicas[i].GetReplicaId(), after.GetReplicaId(), "no replica may be rebuilt")
			}
		})
	}
}
