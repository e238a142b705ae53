package integration_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestDefaultUndeleteWindow(t *testing.T) {
	t.Parallel()
	// The proxy would count the reads of merges and scrubs too.
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(map[string]string{
		"merge-bytes-per-second": "0", "scrub-bytes-per-second": "0",
	})})
	addrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	t.Run("a recreated topic starts afresh", func(t *testing.T) { testRecreatedTopic(t, c, addrs) })
	t.Run("a restore requests no segment", func(t *testing.T) { testRestoreOfManyPartitions(t, c) })
}

// testRecreatedTopic acts like a test suite that recreates its topic for each case, and knows nothing of the trash.
func testRecreatedTopic(t *testing.T, c *harness.Cluster, addrs []string) {
	t.Helper()
	const topic, group = "fixture", "suite"
	admin, native := kadm.NewClient(newKafkaClient(t, addrs)), client.NewAdmin(c.Client(client.Config{}))
	partitionCounts := []int32{2, 2, 1, 3}
	for round, partitions := range partitionCounts {
		_, err := admin.CreateTopic(callContext(t), partitions, -1, nil, topic)
		require.NoError(t, err)
		described := c.Topic(topic)
		require.Len(t, described.GetPartitions(), int(partitions))
		require.Empty(t, described.GetConfig())
		offsets, err := native.CommittedOffsets(callContext(t), group, topic)
		require.NoError(t, err)
		require.Empty(t, offsets)

		cl := newKafkaClient(t, addrs, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
		written := &kgo.Record{Topic: topic, Value: fmt.Append(nil, "round ", round)}
		require.NoError(t, cl.ProduceSync(callContext(t), written).FirstErr())
		require.Zero(t, written.Offset)
		read := cl.PollFetches(callContext(t)).Records()
		require.Len(t, read, 1)
		require.Equal(t, written.Value, read[0].Value)
		require.NoError(t, cl.CommitRecords(callContext(t), read...))
		cl.Close()
		_, err = native.AlterTopic(callContext(t), topic, client.TopicChange{Set: map[string]string{"max.message.bytes": "5000"}})
		require.NoError(t, err)

		_, err = admin.DeleteTopic(callContext(t), topic)
		require.NoError(t, err)
		listed, err := kadm.NewClient(newKafkaClient(t, addrs)).ListTopics(callContext(t)) // A client caches the metadata.
		require.NoError(t, err)
		require.Empty(t, listed)
		fetched, err := admin.FetchOffsets(callContext(t), group)
		require.NoError(t, err)
		require.Empty(t, fetched)
		require.ErrorIs(t, native.DeleteTopic(callContext(t), topic), client.ErrTopicNotFound)
	}
	require.Len(t, listDeletedTopics(t, c).GetTopics(), len(partitionCounts), "all the while, the trash has kept every topic")
}

func testRestoreOfManyPartitions(t *testing.T, c *harness.Cluster) {
	t.Helper()
	const topic, partitions = "wide", 1000
	c.CreateTopic(topic, partitions, nil)
	ledger := harness.NewLedger(topic)
	c.ProduceN(ledger, harness.ProducerConfig{Name: "p", Partitions: partitions, BatchRecords: 1}, 1)
	waitUploaded(t, c, topic)
	waitSum(t, c, "streamhouse_shard_upload_backlog_bytes", nil, func(sum float64) bool { return sum == 0 })
	countRequests := func() (n int) {
		for _, r := range c.Proxy.Requests() {
			if strings.HasSuffix(r.Key, harness.SegmentSuffix) {
				n++
			}
		}
		return n
	}
	before := countRequests()
	require.Positive(t, before, "the proxy must have seen the uploads")

	deleteTopic(t, c, topic)
	undeleteTopic(t, c, &streamhousev1.UndeleteTopicRequest{Name: topic})
	waitMetadataBackup(t, c) // It gives any work in the background the time to start.
	require.Equal(t, before, countRequests())
	ledger.Verify(t, c.Nodes...)
}
