package benchmarks

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// measureQuietPartition compares the produce latency of a quiet partition before and after the balancer separates it
// from a partition that saturates the disks of their shard.
func measureQuietPartition(b *testing.B) {
	b.Helper()
	const busyTopic, quietRate = "busy", 200
	c := startLimitedCluster(b, fullOrShort(6, 3))
	setBalanceMode(b, c.Cluster, "plan")
	c.CreateTopic(topicName, 1, nil)
	c.CreateTopic(busyTopic, 1, nil)
	moveTopic(b, c.Cluster, busyTopic, shardOf(c.Cluster, topicName))
	quiet := goClientWriters(c.Client(client.Config{}))(b, options{window: 100_000, recordBytes: 1 << 10, timed: true})
	writeQuietly := func(d time.Duration) []float64 { return quiet.steady(int(quietRate*d.Seconds()), quietRate) }
	stop := bulkLoad{topic: busyTopic, writers: 32, partition: func(int) int32 { return 0 }}.start(b, c.Client(client.Config{}))
	for b.Loop() {
		warmUp, duration := fullOrShort(2*time.Second, 100*time.Millisecond), fullOrShort(10*time.Second, 500*time.Millisecond)
		writeQuietly(warmUp)
		before := writeQuietly(duration)
		setBalanceMode(b, c.Cluster, "on")
		harness.Eventually(b, 2*time.Minute, "the balancer separates the partitions", func(context.Context) error {
			writeQuietly(time.Second)
			if shardOf(c.Cluster, topicName) == shardOf(c.Cluster, busyTopic) { //nolint:contextcheck // the helper has its own timeout
				return errors.New("they are in the same shard")
			}
			return nil
		})
		writeQuietly(warmUp)
		after := writeQuietly(duration)
		b.Logf("replicas of the quiet partition: %v; of the busy one: %v",
			c.Topic(topicName).GetPartitions()[0].GetReplicas(), c.Topic(busyTopic).GetPartitions()[0].GetReplicas())
		const label = "produce latency of the quiet partition, after vs. before the separation, "
		addQuotient(label+"p50", "ms", nil, median(after), median(before))
		addQuotient(label+"p99", "ms", atMost(1), percentile(after, 99), percentile(before, 99))
	}
	stop()
}
