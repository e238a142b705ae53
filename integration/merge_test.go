package integration_test

import (
	"context"
	"fmt"
	"reflect"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// bucketBytes returns the size of all objects in the bucket, including the backups.
func bucketBytes(ctx context.Context, c *harness.Cluster) (bytes int64, err error) {
	objects, err := c.Gateway.Objects(ctx, harness.Bucket, "")
	for _, size := range objects {
		bytes += size
	}
	return bytes, err
}

// Records that stay do not keep the deleted records of other topics in the bucket, and their small segments are merged.
// Each upload has records of four topics in one object: one that expires, one that is kept forever, and the
// repartition and changelog topics of Kafka Streams. The shard's leader is killed halfway through the writes, and its
// successor right after DeleteRecords.
func TestBucketShrinksToLiveRecords(t *testing.T) {
	t.Parallel()
	const (
		uploads    = 40
		largeBytes = 100_000
	)
	c := harness.NewCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"shards": "1", "upload-interval": "50ms", "object-grace": "1s"})})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("logs", 1, map[string]string{"retention.ms": "1000"})
	c.CreateTopic("audit", 1, map[string]string{"retention.ms": "-1"})
	c.CreateTopic("repartition", 1, map[string]string{"retention.ms": "-1"})
	c.CreateTopic("changelog", 1, map[string]string{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"})
	kafka := newKafkaClient(t, kafkaAddrs, kgo.ProducerBatchCompression(kgo.NoCompression()))
	killLeader := func() {
		leader := c.ShardLeader(0)
		leader.Kill()
		leader.Start()
		c.WaitInSync(syncTimeout)
	}

	audit := make(map[int64]string)
	for i := range int64(uploads) {
		if i == uploads/2 {
			killLeader()
		}
		audit[i] = strconv.FormatInt(i, 10)
		require.NoError(t, kafka.ProduceSync(callContext(t),
			&kgo.Record{Topic: "logs", Value: make([]byte, largeBytes)},
			&kgo.Record{Topic: "audit", Value: []byte(audit[i])},
			&kgo.Record{Topic: "repartition", Value: make([]byte, largeBytes)},
			&kgo.Record{Topic: "changelog", Key: []byte("key"), Value: []byte(audit[i])},
		).FirstErr())
		waitUploaded(t, c, "audit")
	}
	waitUploaded(t, c, "repartition")
	before, err := bucketBytes(t.Context(), c)
	require.NoError(t, err)
	require.Greater(t, before, int64(uploads*largeBytes))

	purged, err := (&kmsg.DeleteRecordsRequest{TimeoutMillis: 10_000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: "repartition", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: uploads}}},
	}}).RequestWith(callContext(t), kafka)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(purged.Topics[0].Partitions[0].ErrorCode))
	killLeader()

	var after int64
	harness.Eventually(t, syncTimeout, "every large record leaves the bucket", func(ctx context.Context) (err error) {
		if after, err = bucketBytes(ctx, c); err == nil && after >= largeBytes {
			err = fmt.Errorf("the bucket has %d bytes", after)
		}
		return err
	})
	var segments int64
	harness.Eventually(t, syncTimeout, "the small segments are merged", func(ctx context.Context) error {
		topic, err := c.TryTopic(ctx, "audit")
		if err != nil {
			return err
		}
		if segments = topic.GetPartitions()[0].GetSegments(); segments > uploads/2 {
			return fmt.Errorf("%d uploads left %d segments", uploads, segments)
		}
		return nil
	})
	for _, n := range c.Nodes {
		require.Equal(t, audit, readValues(t, n, "audit")[0], n.ID)
		waitValues(t, n, "changelog", map[int32]map[int64]string{0: {uploads - 1: audit[uploads-1]}})
	}
	t.Logf("the bucket shrank from %d to %d bytes, and %d uploads left %d segments", before, after, uploads, segments)
}

// waitValues waits until a node serves exactly the given values, by partition and offset.
func waitValues(t *testing.T, n *harness.Node, topic string, want map[int32]map[int64]string) {
	t.Helper()
	harness.Eventually(t, syncTimeout, topic+" is compacted on "+n.ID, func(context.Context) error {
		got := readValues(t, n, topic) //nolint:contextcheck // readValues has its own timeout
		if !reflect.DeepEqual(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
}
