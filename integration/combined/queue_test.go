package combined_test

import (
	"context"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// createQueue creates the queue of a library's worker. Short locks keep a lost response from prolonging a round, and
// the delivery limit is too high for faults to drop a record.
func (w *workload) createQueue(library string) {
	require.NoError(w.t, w.cluster.admin.CreateQueue(w.t.Context(), groupOf(library+"/worker"), roles["worker"].reads,
		map[string]string{groupconfig.LockDurationMs: "3000", groupconfig.DeliveryLimit: "1000", groupconfig.BackoffMs: "0"}))
}

// updateQueuePositions sets a worker's positions to the start offsets of its queue, because it reads in no order.
func (w *workload) updateQueuePositions(ctx context.Context, c *clientLog) error {
	q, err := w.cluster.admin.DescribeQueue(ctx, groupOf(c.name))
	if err != nil {
		return fmt.Errorf("describe the queue of %s: %w", c.name, err)
	}
	for _, p := range q.Partitions {
		c.positions[history.Partition{Topic: p.Topic, Number: p.Partition}] = p.StartOffset
	}
	return nil
}

func (c *franzClient) worker(ctx context.Context) error {
	cl, err := kgo.NewClient(c.options(kgo.ShareGroup(groupOf(c.name)), kgo.ConsumeTopics(roles["worker"].reads...))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	for pause.For(ctx, interval) == nil {
		for _, r := range c.poll(ctx, cl) {
			c.reportRead(r)
			r.Ack(kgo.AckAccept)
		}
	}
	return nil
}

// nativeWorker returns the role of a worker that uses the gRPC API. It releases some records at their first delivery.
func nativeWorker(cluster *harness.Cluster) func(*franzClient, context.Context) error {
	cl := cluster.Client(client.Config{})
	return func(c *franzClient, ctx context.Context) error {
		for pause.For(ctx, interval) == nil {
			deliveries, err := cl.Receive(ctx, groupOf(c.name), client.ReceiveOptions{MaxRecords: 2000, MaxWait: time.Second})
			if err != nil {
				return err
			}
			settlements := make([]client.Settlement, len(deliveries))
			for i, d := range deliveries {
				c.reportRead(&kgo.Record{
					Topic: d.Topic, Partition: d.Partition, Offset: d.Offset, Key: d.Key, Value: d.Value, Headers: []kgo.RecordHeader{{Value: d.Headers[0].Value}},
				})
				settlements[i] = client.Settlement{Receipt: d.Receipt, Action: client.SettleAccept}
				if d.Offset%10 == 0 && d.DeliveryCount == 1 {
					settlements[i].Action = client.SettleRelease
				}
			}
			results, err := cl.Settle(ctx, groupOf(c.name), settlements...)
			if err != nil {
				return err
			}
			for i, r := range results {
				if r.Err != nil {
					c.report("error", "settle:", r.Err)
				} else if settlements[i].Action == client.SettleAccept {
					c.report("accepted", string(deliveries[i].Headers[0].Value))
				}
			}
		}
		return nil
	}
}
