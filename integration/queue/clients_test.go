package queue_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// mixedActions has a length that gives each of three partitions every action.
var mixedActions = []string{"accept", "accept", "release", "accept", "reject"}

func TestClients(t *testing.T) {
	t.Parallel()
	c := startCalmCluster(t)
	t.Run("scenarios", func(t *testing.T) {
		t.Parallel()
		runScenarios(t, c.addrs, slices.Concat(kafkaScenarios, []string{"Additions"}), "-Dcli="+harness.Binary(t), "-Daddr="+c.Nodes[0].GRPCAddr)
	})
	t.Run("one queue", func(t *testing.T) {
		t.Parallel()
		c.in(t).testLibrariesShareOneQueue()
	})
	t.Run("killed", func(t *testing.T) {
		t.Parallel()
		connect(t, c.addrs).testKilledConsumer("librdkafka")
	})
}

// testLibrariesShareOneQueue lets native and Kafka consumers accept, release and reject the jobs of one queue.
func (c *cluster) testLibrariesShareOneQueue() {
	const queue, letters, share = "mixed", "mixed-letters", 50
	t := c.t
	c.CreateTopic(letters, 1, map[string]string{"errors.deadletterqueue.group.enable": "true"})
	c.createQueue(queue, 3, map[string]string{groupconfig.DeadLetterTopic: letters})
	workers := []*worker{c.startWorker("java", queue), c.startWorker("librdkafka", queue), c.startWorker("franz-go", queue), c.startNativeWorker(queue, 0)}
	stop := c.keepProducing(queue, mixedActions...)
	for _, w := range workers {
		await(t, w.library+" gets a share", func(context.Context) error {
			if r := reportOf(w); len(r.confirmed) < share {
				return fmt.Errorf("%d jobs are confirmed; errors: %q", len(r.confirmed), r.errors)
			}
			return nil
		})
	}
	stop()
	require.Len(t, c.describe(queue).Members, 3)
	r, jobs := c.finish(queue, workers...), c.produced(queue)
	r.requireExact(t, jobs)
	rejected := int64(len(jobs) / len(mixedActions))
	require.Equal(t, &rejected, c.describe(queue).DeadLetters)
	for metric, labels := range map[string]harness.Labels{
		"streamhouse_queue_outcomes_total": {"queue": queue}, "streamhouse_consumer_records_total": {"consumer_group": queue, "topic": queue},
	} {
		require.InDelta(t, r.deliveries, c.MustSum(metric, labels), 0, metric)
	}
	shares := make(map[string]int)
	for _, w := range workers {
		shares[w.library] = reportOf(w).deliveries
	}
	t.Logf("%d jobs, %d dead letters, no unrequested repeat; deliveries: %v", len(jobs), rejected, shares)
}

// testKilledConsumer checks that the records of a killed consumer return without waiting for their locks.
func (e *endpoint) testKilledConsumer(library string) {
	queue := "killed-" + library
	e.prepareGroup(queue, 1, nil)
	e.produce(queue, 5)
	victim := e.startWorker(library, queue)
	e.awaitDelivered(queue, victim)
	e.awaitDrained(queue)
	e.produce(queue, 1, "hang")
	e.awaitDelivered(queue, victim)
	heir := e.startWorker(library, queue)
	e.produce(queue, 1)
	e.awaitDelivered(queue, victim, heir)
	require.Equal(e.t, map[int][]int{6: {1}}, reportOf(heir).counts)

	victim.stop()
	took := e.awaitDrained(queue)
	require.Equal(e.t, map[int][]int{5: {2}, 6: {1}}, reportOf(heir).counts)
	e.t.Logf("%s: the held job was done by another consumer %v after kill -9, with the delivery count 2", library, took)
}
