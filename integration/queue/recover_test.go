//go:build nightly

package queue_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/storage/object"
)

// After all disks are lost, a queue repeats only its unsettled record, keeps its dead letters, and skips no record
// that follows the lost ones.
func TestRecoveryFromBucket(t *testing.T) {
	const jobs, rejected, firstUnsettled, lost = 100, 10, 40, 20
	c := startCluster(t, harness.Options{Flags: map[string]string{"upload-interval": "500ms", "object-grace": "5s"}})
	c.CreateTopic("letters", 1, map[string]string{"errors.deadletterqueue.group.enable": "true"})
	c.createQueue("jobs", 1, map[string]string{groupconfig.DeadLetterTopic: "letters"})
	c.createQueue("deleted", 1, nil)
	require.NoError(t, c.admin.DeleteQueue(callContext(t), "deleted"))
	c.produce("jobs", jobs)
	old := c.receive("jobs", jobs)
	require.NoError(t, c.settle("jobs", client.SettleReject, old[rejected]))
	require.NoError(t, c.settle("jobs", client.SettleAccept, slices.Concat(old[:rejected], old[rejected+1:firstUnsettled], old[firstUnsettled+1:])...))
	c.WaitUploaded("jobs", waitTimeout)
	c.awaitRecoverableStart("jobs", "jobs", firstUnsettled)
	configs := c.describe("jobs").Configs

	// The queue "ahead" starts after records that never reach the bucket.
	c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: ".seg", Drop: true})
	c.produce("jobs", lost)
	require.NoError(t, c.admin.CreateQueue(callContext(t), "ahead", []string{"jobs"}, map[string]string{groupconfig.AutoOffsetReset: "latest"}))
	require.EqualValues(t, jobs+lost, c.describe("ahead").Partitions[0].StartOffset)
	c.awaitRecoverableStart("ahead", "jobs", jobs)

	c.KillAll()
	for _, n := range c.Nodes {
		n.Wipe()
	}
	c.Proxy.Heal()
	c.cli("cluster", "recover", "--object-store", c.ObjectStore(), "--settle", "1s", "--execute")
	c.start()

	require.Equal(t, configs, c.describe("jobs").Configs)
	_, err := c.admin.DescribeQueue(callContext(t), "deleted")
	require.ErrorIs(t, err, client.ErrGroupNotFound)
	require.EqualValues(t, 1, c.describe("jobs").Counts.Ready)
	again := c.receive("jobs", 1)
	require.Equal(t, old[firstUnsettled].Key, again[0].Key)
	require.Equal(t, 1, again[0].DeliveryCount)
	require.ErrorIs(t, c.settle("jobs", client.SettleAccept, old[firstUnsettled]), client.ErrLockLost, "a receipt of the lost cluster")
	require.NoError(t, c.settle("jobs", client.SettleAccept, again...))

	redriven, err := c.admin.RedriveQueue(callContext(t), "jobs")
	require.NoError(t, err)
	require.Equal(t, client.RedriveResult{Requeued: 1}, redriven)
	original := c.receive("jobs", 1)[0]
	require.EqualValues(t, rejected, original.Offset)
	require.NoError(t, c.settle("jobs", client.SettleAccept, original))

	c = c.in(t) // The old producer is not valid anymore.
	c.produce("jobs", 5)
	require.EqualValues(t, jobs+fsm.OffsetGap, c.receive("ahead", 5)[0].Offset)
	require.Len(t, c.finish("jobs", c.startWorker("java", "jobs")).counts, 5)
	t.Logf("restarted at offset %d of %d and repeated %d jobs; 1 dead letter redriven; a start offset of %d was lowered to %d",
		firstUnsettled, jobs, len(again), jobs+lost, jobs)
}

// awaitRecoverableStart waits until a recovery would start a queue at an offset of a topic's first partition.
func (c *cluster) awaitRecoverableStart(queue, topic string, offset int64) {
	c.t.Helper()
	harness.Store{Env: harness.S3Env()}.Setenv(c.t)
	bucket, err := object.Open(c.t.Context(), c.ObjectStore())
	require.NoError(c.t, err)
	st := c.Status()
	await(c.t, "the bucket has the start of "+queue, func(ctx context.Context) error {
		plan, err := recovery.NewPlan(ctx, bucket, recovery.Cluster{ID: st.GetClusterId(), Shards: uint32(len(st.GetShards())), ObjectStore: c.ObjectStore()})
		if err != nil {
			return err
		}
		found, ok := plan.View.Topic(topic)
		if !ok {
			return fmt.Errorf("topic %s is missing", topic)
		}
		if start, _ := plan.View.ShareStart(queue, found.PartitionIDs[0]); start.Offset != offset {
			return fmt.Errorf("the start is %+v; expected offset %d", start, offset)
		}
		return nil
	})
}
