//go:build nightly

package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// releaseWithDeferrals holds back the steps of queues for a follower that its quorum does not need, and then joins them
// into one request. It also announces their commit late.
const releaseWithDeferrals = "cf2cc1a4"

// Each node leads a shard, so the steps flow in both directions between the versions. While a node is down, the quorum
// needs both of the others, and a new leader serves the queue from the steps that it has received as a follower.
func TestQueueReplicatesWithAReleaseThatDefersSteps(t *testing.T) {
	const queue = "jobs"
	c := newCluster(t, harness.Options{})
	c.Nodes[0].Binary = harness.ToolPath(t, "released/"+releaseWithDeferrals+"/streamhouse")
	c.start()
	c.createQueue(queue, 3, nil)
	var workers []*worker
	for range 3 {
		workers = append(workers, c.startNativeWorker(queue, 0))
	}
	work := func() {
		for range 100 { // Each write causes a few steps in quick succession.
			c.produce(queue, 6)
		}
		c.awaitDelivered(queue, workers...)
		c.awaitDrained(queue)
	}
	for _, n := range c.Nodes[:2] {
		c.awaitBalancedLeaders()
		work()
		n.Stop()
		work()
		c.start()
	}
	r, jobs := c.finish(queue, workers...), c.produced(queue)
	r.requireExact(t, jobs)
	require.Len(t, r.confirmed, len(jobs))
}
