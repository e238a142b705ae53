//go:build nightly

package queue_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Kafka consumers follow their partitions to other shards, and their groups when a shard is drained.
func TestKafkaConsumersFollowMoves(t *testing.T) {
	const moves = 6
	c := startCluster(t, harness.Options{})
	workers := make(map[string]*worker)
	var stops []func()
	for _, library := range []string{"java", "librdkafka", "franz-go"} {
		c.prepareGroup(library, 2, map[string]string{groupconfig.LockDurationMs: "30000"})
		c.produce(library, 2)
		workers[library] = c.startWorker(library, library)
	}
	for queue, w := range workers {
		c.awaitDelivered(queue, w)
		stops = append(stops, c.keepProducing(queue))
	}
	longest := make(map[string]time.Duration)
	for i := range int32(moves) {
		for queue, w := range workers {
			c.move(queue, i%2)
			c.produce(queue, 2)
			longest[queue] = max(longest[queue], c.awaitDelivered(queue, w))
		}
	}
	require.NoError(t, c.admin.SetShardCount(callContext(t), 1))
	await(t, "one shard remains", func(ctx context.Context) error {
		st, err := c.TryStatus(ctx)
		if err == nil && len(st.GetShards()) > 1 {
			err = fmt.Errorf("there are %d shards", len(st.GetShards()))
		}
		return err
	})
	for _, stop := range stops {
		stop()
	}
	for queue, w := range workers {
		await(t, "the coordinator knows "+queue, func(ctx context.Context) error {
			q, err := c.admin.DescribeQueue(ctx, queue)
			if err == nil && len(q.Members) != 1 {
				err = fmt.Errorf("the members are %v", q.Members)
			}
			return err
		})
		c.produce(queue, 2)
		r := c.finish(queue, w)
		require.Empty(t, r.returned, "%s got jobs again after their accept was confirmed", queue)
		t.Logf("%s: %d moves and 2 drained shards, %d jobs, none lost, %d repeated; caught up within %v of a move",
			queue, moves, len(r.counts), r.deliveries-len(r.counts), longest[queue])
	}
}
