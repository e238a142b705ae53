package queue_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// awaitRecords waits until every node serves exactly the records at the given offsets.
func (c *cluster) awaitRecords(topic string, want ...int64) {
	c.t.Helper()
	await(c.t, fmt.Sprintf("%s has the records %v", topic, want), func(ctx context.Context) error {
		starts, err := c.admin.ListOffsets(ctx, topic, client.LogStart)
		if err != nil {
			return err
		}
		for _, n := range c.Nodes {
			var got []int64
			for next, end := starts[0], starts[0]+1; next < end; {
				res, err := streamhousev1.NewStreamHouseServiceClient(n.Conn).Consume(ctx, &streamhousev1.ConsumeRequest{Topic: topic, Offset: next})
				if err != nil {
					return err
				}
				for _, r := range res.GetRecords() {
					got = append(got, r.GetOffset())
				}
				next, end = res.GetNextOffset(), res.GetHighWatermark()
			}
			if !slices.Equal(got, want) {
				return fmt.Errorf("node %s has the records %v", n.ID, got)
			}
		}
		return nil
	})
}

// The offsets are: 0 is delayed, 1 fails, 2 to 4 are accepted, and 5 and 6 are a backlog that no worker has received.
func TestOnlyUnfinishedJobsOutliveRetention(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.Options{Flags: map[string]string{"upload-interval": "500ms", "object-grace": "5s"}})
	c.CreateTopic("jobs", 1, map[string]string{"retention.ms": "2000"})
	require.NoError(t, c.admin.CreateQueue(callContext(t), "jobs", []string{"jobs"}, map[string]string{"share.record.lock.duration.ms": longLock}))
	c.cli("group", "reset", "audit", "--topic", "jobs", "--to", "0", "--execute")
	due := kgo.RecordHeader{Key: client.DeliverAtHeader, Value: strconv.AppendInt(nil, time.Now().AddDate(0, 0, 300).UnixMilli(), 10)}
	require.NoError(t, c.kafka.ProduceSync(callContext(t), &kgo.Record{Topic: "jobs", Headers: []kgo.RecordHeader{due}}).FirstErr())
	c.produce("jobs", 6)
	got := c.receive("jobs", 4)
	require.NoError(t, c.settle("jobs", client.SettleReject, got[0]))
	require.NoError(t, c.settle("jobs", client.SettleAccept, got[1:]...))
	c.awaitRecords("jobs", 0, 5, 6)
	audit, err := c.admin.DescribeGroup(callContext(t), "audit")
	require.NoError(t, err)
	require.Equal(t, []int64{3, 4}, []int64{audit.Partitions[0].Lag, audit.Partitions[0].Expired})

	redriven, err := c.admin.RedriveQueue(callContext(t), "jobs")
	require.NoError(t, err)
	require.Equal(t, client.RedriveResult{Requeued: 1, Copied: 1}, redriven)
	require.NoError(t, c.settle("jobs", client.SettleAccept, c.receive("jobs", 3)...))
	c.awaitRecords("jobs", 0)
	q := c.describe("jobs")
	require.EqualValues(t, 1, q.Counts.Delayed)
	require.Zero(t, q.Dropped)

	for _, isolation := range []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()} {
		consumer, err := kgo.NewClient(kgo.SeedBrokers(c.addrs...), kgo.ConsumeTopics("jobs"),
			kgo.FetchIsolationLevel(isolation), kgo.KeepControlRecords())
		require.NoError(t, err)
		t.Cleanup(consumer.Close)
		for ctx, next := callContext(t), int64(0); next < 8; {
			require.NoError(t, ctx.Err(), "the Kafka consumer stops at offset %d", next)
			for _, r := range consumer.PollFetches(ctx).Records() {
				require.Equal(t, r.Offset > 0, r.Attrs.IsControl())
				next = r.Offset + 1
			}
		}
	}

	require.NoError(t, c.admin.CreateQueue(callContext(t), "late", []string{"jobs"}, nil))
	c.produce("jobs", 1)
	require.EqualValues(t, 8, c.receive("late", 1)[0].Offset)
	require.Zero(t, c.describe("late").Dropped)
}
