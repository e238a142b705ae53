//go:build nightly

package queue_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// releaseWithoutQueues stores the configs of share groups, but does not use them.
const releaseWithoutQueues = "25736e3d"

// Queues are rejected until the feature level rises, so a rollback stays possible. They then work without a restart, on
// the records and configs of the earlier release.
func TestQueuesWaitForTheFeatureLevel(t *testing.T) {
	const queue = "jobs"
	released := harness.ToolPath(t, "released/"+releaseWithoutQueues+"/streamhouse")
	c := newCluster(t, harness.Options{})
	for _, n := range c.Nodes {
		n.Binary = released
	}
	c.start()
	c.prepareGroup(queue, 3, map[string]string{groupconfig.DeliveryLimit: "5000"}) // This is above the limit.
	level, err := c.admin.HoldUpgrade(callContext(t))
	require.NoError(t, err)
	restart := func(node int, binary string) {
		c.produce(queue, 100, mixedActions...)
		c.Nodes[node].Stop()
		c.Nodes[node].Binary = binary
		c.start()
	}
	for i := range c.Nodes {
		restart(i, "")
		_, err := c.queues(i).CreateQueue(callContext(t), &streamhousev1.CreateQueueRequest{Name: queue, Topics: []string{queue}}, grpc.WaitForReady(true))
		require.Equal(t, "FEATURE_LEVEL_TOO_LOW", harness.Reason(err), harness.Describe(err))
		_, err = c.queues(i).Receive(callContext(t), &streamhousev1.ReceiveRequest{Queue: queue})
		require.Equal(t, "FEATURE_LEVEL_TOO_LOW", harness.Reason(err), harness.Describe(err))
		require.Zero(t, c.shareRequestsOf(i))
	}
	restart(0, released)
	restart(0, "")

	require.NoError(t, c.admin.FinishUpgrade(callContext(t)))
	for i, n := range c.Nodes {
		await(t, n.ID+" has the new level", func(ctx context.Context) error {
			st, err := n.ClusterStatus(ctx)
			if err == nil && st.GetFeatureLevel() < fsm.FeatureLevelQueues {
				err = fmt.Errorf("the level is %d", st.GetFeatureLevel())
			}
			return err
		})
		require.Equal(t, 7, c.shareRequestsOf(i))
	}
	c.awaitBalancedLeaders()
	w := c.startWorker("java", queue)
	c.awaitDelivered(queue, w)
	connect(t, c.addrs).awaitDrained(queue) // A client learns the supported requests when it connects.
	configs := make(map[string]string)
	for _, config := range c.describe(queue).Configs {
		configs[config.Name] = config.Value
	}
	require.Subset(t, configs, map[string]string{groupconfig.LockDurationMs: longLock, groupconfig.DeliveryLimit: "1000"})
	t.Logf("from %s: no queues at level %d with 1, 2 and 3 new nodes, and a rollback worked; at level %d, Java got all %d earlier jobs",
		releaseWithoutQueues, level, fsm.FeatureLevelQueues, len(reportOf(w).counts))
}

// shareRequestsOf counts the requests for share groups that a node advertises.
func (c *cluster) shareRequestsOf(node int) (count int) {
	c.t.Helper()
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "test", "1"
	resp, err := req.RequestWith(callContext(c.t), connect(c.t, c.addrs[node:node+1]).kafka.SeedBrokers()[0])
	require.NoError(c.t, err)
	require.NotEmpty(c.t, resp.ApiKeys)
	for _, key := range resp.ApiKeys {
		if strings.Contains(kmsg.NameForKey(key.ApiKey), "Share") {
			count++
		}
	}
	return count
}
