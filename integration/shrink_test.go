//go:build nightly

package integration_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Three nodes shrink to one under load. The remaining node needs nothing from the other disks, and can grow again.
func TestShrinkToOneNode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"shards": "2", "upload-interval": "1h"})})
	c.CreateTopic("quiet", 2, nil)
	c.CreateTopic("orders", 2, nil)
	commitGroupOffsets(t, c, "quiet")
	quiet, ledger := harness.NewLedger("quiet"), harness.NewLedger("orders")
	c.ProduceN(quiet, harness.ProducerConfig{Name: "before", Partitions: 2}, 5)
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "during", Partitions: 2, Interval: 30 * time.Millisecond})
	ledger.WaitAcked(t, 30, syncTimeout)

	target := c.Others(c.MetadataLeader())[0] // so that another controller must continue the shrink
	scaling := streamhousev1.NewScalingServiceClient(target.Conn)
	harness.Eventually(t, syncTimeout, "the cluster accepts the shrink", func(ctx context.Context) error {
		_, err := scaling.ShrinkCluster(ctx, &streamhousev1.ShrinkClusterRequest{NodeId: target.ID})
		return err
	})
	harness.Eventually(t, syncTimeout, "the shrink has finished", func(ctx context.Context) error {
		res, err := target.ListClusterEvents(ctx, &streamhousev1.ListClusterEventsRequest{})
		for _, e := range res.GetEvents() {
			if e.GetMessage() == "The cluster finished shrinking to node "+target.ID+"." {
				return nil
			}
		}
		return fmt.Errorf("the events are %v: %w", res, err)
	})
	p.Stop(t)
	for _, n := range c.Others(target) {
		n.Kill()
		n.Wipe()
		c.Forget(n)
	}
	waitUploaded(t, c, "quiet") // Only the shrink can have caused this upload.

	target.Kill()
	target.Start()
	c.WaitInSync(syncTimeout)
	require.Len(t, c.Status().GetNodes(), 1)
	c.ProduceN(ledger, harness.ProducerConfig{Name: "after", Partitions: 2}, 5)
	ledger.Verify(t, target)
	quiet.Verify(t, target)
	requireGroupOffsets(t, c, "quiet")

	c.Add().Start()
	c.Add().Start()
	c.WaitInSync(syncTimeout)
	target.Kill()
	ledger.Verify(t, c.Others(target)...)
}
