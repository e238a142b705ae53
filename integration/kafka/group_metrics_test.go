package kafka_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// The lag of a classic group is reported before its first commit. Its throughput is reported too, even though Fetch
// requests do not identify the group.
func TestClassicGroupReportsLagAndThroughput(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	newTopic(t, c.addrs[0], "clicks", 2)
	producer := c.kgo(t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for partition, records := range []int{70, 12} {
		batch := make([]*kgo.Record, records)
		for i := range batch {
			batch[i] = &kgo.Record{Topic: "clicks", Partition: int32(partition)}
		}
		require.NoError(t, producer.ProduceSync(t.Context(), batch...).FirstErr())
	}
	requireSum := func(metric string, want float64) {
		t.Helper()
		harness.Eventually(t, syncTimeout, metric, func(ctx context.Context) error {
			got, err := c.Sum(ctx, metric, harness.Labels{"consumer_group": "sessions", "topic": "clicks"})
			if err == nil && got != want {
				err = fmt.Errorf("got %v, want %v", got, want)
			}
			return err
		})
	}

	member := c.kgo(t, kgo.ConsumerGroup("sessions"), kgo.ConsumeTopics("clicks"), kgo.DisableAutoCommit())
	require.NoError(t, member.PollRecords(t.Context(), 1).Err())
	requireSum("streamhouse_consumer_partitions_without_commit", 2)
	requireSum("streamhouse_consumer_lag", 0)

	// Neither the first commit nor the rewind counts as consumed records.
	for _, offset := range []int64{10, 40, 25, 60} {
		require.NoError(t, member.CommitRecords(t.Context(), &kgo.Record{Topic: "clicks", Offset: offset - 1, LeaderEpoch: -1}))
	}
	requireSum("streamhouse_consumer_lag", 10)
	requireSum("streamhouse_consumer_partitions_without_commit", 1)
	requireSum("streamhouse_consumer_committed_records_total", 30+35)
}
