package integration_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// This file adds a queue to the data sets of the releases that have queues. Each job's value names its state.

// writeQueue leaves one job in each state. Some of the states predate a move of the partition.
func (c *dataCluster) writeQueue(t *testing.T, s *dataSet) {
	t.Helper()
	cl, topic, queue := c.Client(client.Config{}), s.Name+"-jobs", s.Name+"-queue"
	c.CreateTopic(topic, 1, map[string]string{"retention.ms": "-1"})
	c.CreateTopic(s.Name+"-dead", 1, map[string]string{"retention.ms": "-1", "errors.deadletterqueue.group.enable": "true"})
	require.NoError(t, client.NewAdmin(cl).CreateQueue(callContext(t), queue, []string{topic}, map[string]string{
		"share.delay.enable": "true", "share.ordering": "key", "share.delivery.count.limit": "7", "share.record.lock.duration.ms": "3600000",
		"errors.deadletterqueue.topic.name": s.Name + "-dead", "errors.deadletterqueue.copy.record.enable": "true", "share.retry.backoff.ms": "0",
	}))
	job := func(key, state string, headers ...client.Header) *client.Record {
		return &client.Record{Topic: topic, Key: []byte(key), Value: []byte(state), Headers: headers}
	}
	// The delay of a century keeps the job of a checked-in archive from becoming due.
	produceAll(t, cl, job("a", "accepted"), job("b", "dead"), job("c", "delayed", client.DeliverAt(time.Now().AddDate(100, 0, 0))),
		job("d", "retried"), job("e", "locked"), job("e", "blocked"), job("f", "accepted out of order"))
	jobs := receiveJobs(t, cl, queue, "accepted", "dead", "retried", "locked", "accepted out of order")
	settleJobs(t, cl, queue, client.SettleAccept, jobs["accepted"])
	settleJobs(t, cl, queue, client.SettleReject, jobs["dead"])
	waitQueueCounts(t, cl, queue, client.QueueCounts{Locked: 3, Delayed: 1, Blocked: 1})
	moveToNextShard(t, c.Cluster, topic)
	settleJobs(t, cl, queue, client.SettleAccept, jobs["accepted out of order"])
	settleJobs(t, cl, queue, client.SettleRelease, jobs["retried"])
	produceAll(t, cl, job("g", "unread"))
	waitQueueCounts(t, cl, queue, client.QueueCounts{Ready: 2, Locked: 1, Delayed: 1, Blocked: 1})
	s.Receipt = jobs["locked"].Receipt
}

// requireQueueContinues checks that each job of a data set continues from its state.
func (c *dataCluster) requireQueueContinues(t *testing.T, s dataSet) {
	t.Helper()
	cl, queue := c.Client(client.Config{}), s.Name+"-queue"
	accept := func(deliveryCounts map[string]int) {
		for value, job := range receiveJobs(t, cl, queue, slices.Collect(maps.Keys(deliveryCounts))...) {
			require.Equal(t, deliveryCounts[value], job.DeliveryCount, value)
			settleJobs(t, cl, queue, client.SettleAccept, job)
		}
	}
	accept(map[string]int{"retried": 2, "unread": 1})
	settleJobs(t, cl, queue, client.SettleAccept, client.Delivery{Receipt: s.Receipt})
	accept(map[string]int{"blocked": 1})
	redriven, err := client.NewAdmin(cl).RedriveQueue(callContext(t), queue)
	require.NoError(t, err)
	require.Equal(t, client.RedriveResult{Requeued: 1}, redriven)
	accept(map[string]int{"dead": 1})
	waitQueueCounts(t, cl, queue, client.QueueCounts{Delayed: 1})
}

// requireQueueRepeats checks that a recovered queue delivers every job that was unsettled and is due. It may also repeat
// settled ones.
func (c *dataCluster) requireQueueRepeats(t *testing.T, s dataSet) {
	t.Helper()
	cl, queue := c.Client(client.Config{}), s.Name+"-queue"
	var values []string
	harness.Eventually(t, syncTimeout, "only the delayed job remains", func(ctx context.Context) error {
		jobs, err := cl.Receive(ctx, queue, client.ReceiveOptions{MaxRecords: 10})
		if err != nil {
			return err
		}
		for _, job := range jobs {
			values = append(values, string(job.Value))
			settleJobs(t, cl, queue, client.SettleAccept, job) //nolint:contextcheck // the helper has its own timeout
		}
		return checkQueueCounts(ctx, cl, queue, client.QueueCounts{Delayed: 1})
	})
	require.Subset(t, values, []string{"retried", "locked", "blocked", "unread"})
	require.NotContains(t, values, "delayed")
}

func produceAll(t *testing.T, cl *client.Client, records ...*client.Record) {
	t.Helper()
	producer, err := client.NewProducer(cl, client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(t, err)
	require.NoError(t, producer.ProduceSync(callContext(t), records...))
	require.NoError(t, producer.Close(callContext(t)))
}

// receiveJobs waits for the jobs with the given values, and returns them by value. Any other delivery fails the test.
func receiveJobs(t *testing.T, cl *client.Client, queue string, values ...string) map[string]client.Delivery {
	t.Helper()
	jobs := make(map[string]client.Delivery)
	harness.Eventually(t, syncTimeout, fmt.Sprintf("%s delivers %q", queue, values), func(ctx context.Context) error {
		deliveries, err := cl.Receive(ctx, queue, client.ReceiveOptions{MaxRecords: 100, MaxWait: time.Second})
		for _, d := range deliveries {
			require.Contains(t, values, string(d.Value))
			require.NotContains(t, jobs, string(d.Value), "the job is locked")
			jobs[string(d.Value)] = d
		}
		if err == nil && len(jobs) < len(values) {
			err = fmt.Errorf("got only %q", slices.Sorted(maps.Keys(jobs)))
		}
		return err
	})
	return jobs
}

func settleJobs(t *testing.T, cl *client.Client, queue string, action client.SettleAction, jobs ...client.Delivery) {
	t.Helper()
	var settlements []client.Settlement
	for _, job := range jobs {
		settlements = append(settlements, client.Settlement{Receipt: job.Receipt, Action: action})
	}
	results, err := cl.Settle(callContext(t), queue, settlements...)
	require.NoError(t, err)
	for i, result := range results {
		if !result.MaybeApplied { // Otherwise, an earlier attempt may be the cause of the error.
			require.NoError(t, result.Err, "%s %q", action, jobs[i].Value)
		}
	}
}

func waitQueueCounts(t *testing.T, cl *client.Client, queue string, want client.QueueCounts) {
	t.Helper()
	harness.Eventually(t, syncTimeout, queue+" has the expected jobs", func(ctx context.Context) error { return checkQueueCounts(ctx, cl, queue, want) })
}

func checkQueueCounts(ctx context.Context, cl *client.Client, queue string, want client.QueueCounts) error {
	q, err := client.NewAdmin(cl).DescribeQueue(ctx, queue)
	if err == nil && (q.Counts != want || q.UnavailablePartitions > 0) {
		err = fmt.Errorf("got %+v and %d unavailable partitions, want %+v", q.Counts, q.UnavailablePartitions, want)
	}
	return err
}
