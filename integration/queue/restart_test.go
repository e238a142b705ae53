package queue_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Native workers get each job once while all nodes restart and partitions move. Locks from before all that remain valid.
func TestRestartsAndMovesRepeatNoJob(t *testing.T) {
	t.Parallel()
	const queue, partitions, moves = "jobs", 3, 10
	c := startCluster(t, harness.Options{Flags: map[string]string{"upload-interval": "1s", "checkpoint-bytes": "16KiB"}})
	c.createQueue(queue, partitions, nil)
	c.produce(queue, 2*partitions)
	held := c.receive(queue, 2*partitions)
	// The workers' jobs reuse the keys of the held ones, which would therefore count as repeats if they returned.
	c = c.in(t)
	var workers []*worker
	for range 3 {
		workers = append(workers, c.startNativeWorker(queue, 300*time.Millisecond))
	}
	stop := c.keepProducing(queue)
	awaitProgress := func() {
		c.produce(queue, 4*partitions)
		c.awaitDelivered(queue, workers...)
	}

	restarts := len(c.Nodes) * harness.Repeat(3)
	for i := range restarts {
		awaitProgress()
		c.Nodes[i%len(c.Nodes)].Stop()
		awaitProgress()
		c.start()
	}
	for i := range int32(moves) {
		awaitProgress()
		c.move(queue, i%partitions)
	}
	awaitProgress()
	stop()
	require.NoError(t, c.settle(queue, client.SettleRenew, held...))
	require.NoError(t, c.settle(queue, client.SettleAccept, held...))

	r, jobs := c.finish(queue, workers...), c.produced(queue)
	r.requireExact(t, jobs)
	require.Len(t, r.confirmed, len(jobs))
	t.Logf("%d restarts and %d moves: %d jobs in %d deliveries to %d workers; %d locks held throughout were still valid",
		restarts, moves, len(jobs), r.deliveries, len(workers), len(held))
}

// move moves a partition to the next shard.
func (c *cluster) move(topic string, partition int32) {
	c.t.Helper()
	to := (c.Topic(topic).GetPartitions()[partition].GetShard() + 1) % uint32(len(c.Status().GetShards()))
	moves, err := c.admin.MovePartitions(callContext(c.t), topic, client.ToShard(to), partition)
	require.NoError(c.t, err)
	require.Len(c.t, moves, 1)
	_, err = c.admin.AwaitMoves(callContext(c.t), moves)
	require.NoError(c.t, err)
}
