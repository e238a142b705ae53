package benchmarks

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// measureMoveDurations compares the time to move a partition with a long history, the time to move one with a short
// history, and the time that Apache Kafka takes to reassign the long one.
func measureMoveDurations(b *testing.B) {
	b.Helper()
	large, small := dataset{"large", 1, fullOrShort(2**datasetMiB, 8) << 10}, dataset{"small", 1, 2 << 10}
	// Merges and scrubbing are off, so that all writes during a move belong to it.
	c, addrs := startForMoves(b, "", map[string]string{"merge-bytes-per-second": "0", "scrub-bytes-per-second": "0"}, bypassProxy)
	for _, data := range []dataset{large, small} {
		data.load(b, addrs)
		c.WaitUploaded(data.topic, 5*time.Minute)
	}
	c.WaitInSync(time.Minute)
	quiesce(b, c)
	objectsBefore := segmentObjects(b, c)
	var largeMs, smallMs, writtenMiB []float64
	for b.Loop() {
		alternate(fullOrShort(16, 1), func() {
			before := clusterWrittenBytes(b, c)
			largeMs = append(largeMs, timeMove(b, c, large))
			writtenMiB = append(writtenMiB, (clusterWrittenBytes(b, c)-before)/(1<<20))
		}, func() { smallMs = append(smallMs, timeMove(b, c, small)) })
	}
	newObjects := slices.DeleteFunc(segmentObjects(b, c), func(key string) bool { return slices.Contains(objectsBefore, key) })
	large.readAll(b, goConsumers(c))
	c.KillAll()

	size := fmt.Sprintf("%d MiB of history", large.bytes()>>20)
	addRatio(b, "time to move "+size+" vs. 2 MiB", "ms", atMost(1.5), largeMs, smallMs)
	addResult(result{label: "objects that all moves copied", value: float64(len(newObjects)), target: atMost(0)})
	addResult(result{label: "written by all nodes and the S3 server for one move of " + size, value: median(writtenMiB), unit: "MiB", target: atMost(1)})
	if testing.Short() {
		b.Log("Apache Kafka is skipped with -short, because it takes too long to start")
		return
	}
	addRatio(b, "time to move "+size+" vs. a reassignment in Apache Kafka "+kafka.Version(), "ms", atMost(0.05), largeMs, timeReassignments(b, large))
}

// timeMove moves a dataset's only partition to the next shard, and returns the milliseconds until that shard serves it.
// It then waits for the work that follows a move.
func timeMove(b *testing.B, c *harness.Cluster, data dataset) float64 {
	b.Helper()
	to, start := (shardOf(c, data.topic)+1)%movableShards, time.Now()
	moveTopic(b, c, data.topic, to)
	ends, err := c.Nodes[0].HighWatermarks(b.Context(), data.topic)
	ms := time.Since(start).Seconds() * 1e3
	require.NoError(b, err)
	require.Equal(b, data.records, ends[0])
	require.Equal(b, to, shardOf(c, data.topic))
	sleep(b.Context(), 100*time.Millisecond)
	return ms
}

// segmentObjects returns the keys of the objects that hold records.
func segmentObjects(b *testing.B, c *harness.Cluster) (keys []string) {
	b.Helper()
	objects, err := c.Gateway.Objects(b.Context(), harness.Bucket, "")
	require.NoError(b, err)
	for key := range objects {
		if strings.HasSuffix(key, ".seg") {
			keys = append(keys, key)
		}
	}
	require.NotEmpty(b, keys)
	return keys
}

// clusterWrittenBytes returns the bytes that all nodes and the S3 server have written to disk.
func clusterWrittenBytes(b *testing.B, c *harness.Cluster) float64 {
	b.Helper()
	written := processWrittenBytes(b, c.Gateway.PID())
	for _, n := range c.Nodes {
		written += processWrittenBytes(b, n.Process().PID())
	}
	return written
}

// timeReassignments loads a dataset into Apache Kafka, and returns the milliseconds of three reassignments. The partition
// has a single replica, which favors Kafka: it copies the records once, without a throttle.
func timeReassignments(b *testing.B, data dataset) (ms []float64) {
	b.Helper()
	addrs := kafka.Start(b)
	cl := data.producer(b, addrs)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.TimeoutMillis, create.Topics = 10_000, []kmsg.CreateTopicsRequestTopic{{
		Topic: data.topic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Partition: 0, Replicas: []int32{1}}},
		Configs:           []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: new("1")}},
	}}
	created, err := create.RequestWith(b.Context(), cl)
	require.NoError(b, err)
	require.NoError(b, kerr.ErrorForCode(created.Topics[0].ErrorCode))
	defer deleteKafkaTopic(b, cl, data.topic) // The cluster may be reused; see kafka.EnvAddrs.
	data.write(b, cl, 0, data.records)
	for _, broker := range []int32{2, 3, 1} {
		unix.Sync() // The previous copy must not compete for the disk.
		start := time.Now()
		reassign(b, cl, data.topic, broker)
		ms = append(ms, time.Since(start).Seconds()*1e3)
	}
	return ms
}

// reassign makes a broker of Apache Kafka the only replica of a topic's first partition, and waits until it is.
func reassign(b *testing.B, cl *kgo.Client, topic string, broker int32) {
	b.Helper()
	alter := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	alter.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: 0, Replicas: []int32{broker}}},
	}}
	altered, err := alter.RequestWith(b.Context(), cl)
	require.NoError(b, err)
	require.NoError(b, kerr.ErrorForCode(altered.ErrorCode))
	require.NoError(b, kerr.ErrorForCode(altered.Topics[0].Partitions[0].ErrorCode))
	harness.Eventually(b, 10*time.Minute, "Apache Kafka finishes the reassignment", func(ctx context.Context) error {
		listed, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		if len(listed.Topics) > 0 {
			return fmt.Errorf("in progress: %v", listed.Topics)
		}
		return kerr.ErrorForCode(listed.ErrorCode)
	})
}
