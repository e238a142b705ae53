package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/listener/httpapi"
)

// The sizes and offsets that any node reports over HTTP agree with topic describe. Without a quorum, a node still
// reports what the metadata says.
func TestTopicSizesAgreeWithDescribe(t *testing.T) {
	t.Parallel()
	// A new leader would upload the pending records. With one shard, the controller has no leaders to balance.
	c := harness.StartCluster(t, harness.Options{Flags: stableLeaderFlags(map[string]string{"http-api": "true", "upload-interval": "1h", "shards": "1"})})
	c.CreateTopic("orders", 3, nil)
	n := c.Nodes[0]
	for _, acks := range []streamhousev1.Acks{streamhousev1.Acks_ACKS_DURABLE, streamhousev1.Acks_ACKS_QUORUM} {
		for partition := range int32(3) {
			_, err := produce(callContext(t), n, "orders", partition, strings.Repeat("v", 1000<<partition), acks)
			require.NoError(t, err)
		}
	}
	get := func(n *harness.Node, path string, into any) {
		t.Helper()
		text, ok := strings.CutPrefix(sendRoute(t, n, harness.ClientTLS(), "GET "+path), "200 ")
		require.True(t, ok, text)
		require.NoError(t, json.Unmarshal([]byte(text), into))
	}

	var bucketBytes int64
	harness.Eventually(t, syncTimeout, "all nodes agree with topic describe", func(ctx context.Context) error {
		stdout, stderr, _ := runCLI(context.WithoutCancel(ctx), t, n, "topic", "describe", "orders", "-o", "json")
		var described struct {
			Partitions []struct {
				HighWatermark int64 `json:"high_watermark"`
				Segments      int64 `json:"segments"`
				SegmentBytes  int64 `json:"segment_bytes"`
			} `json:"partition_details"`
		}
		if err := json.Unmarshal([]byte(stdout), &described); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		var records, segments int64
		bucketBytes = 0
		for _, p := range described.Partitions {
			records, segments, bucketBytes = records+p.HighWatermark, segments+p.Segments, bucketBytes+p.SegmentBytes
		}
		size := 2 * bucketBytes // each partition has one uploaded batch, and a pending one of the same size
		want := []any{&records, &size, &size, httpapi.TopicStorage{
			MemoryBytes: &size, DiskBytes: &size, PendingUploadBytes: &bucketBytes, BucketBytes: bucketBytes, Segments: segments, PricePerGBMonth: 0.023,
		}}
		for _, n := range c.Nodes {
			var topic httpapi.Topic
			var list httpapi.TopicList
			get(n, "/topics/orders", &topic)
			get(n, "/topics?sort=size", &list)
			if got := []any{topic.Records, topic.SizeBytes, list.Topics[0].SizeBytes, topic.Storage}; !reflect.DeepEqual(got, want) {
				text, _ := json.Marshal([]any{got, want})
				return fmt.Errorf("node %s: got and wanted: %s", n.ID, text)
			}
		}
		return nil
	})
	require.Greater(t, bucketBytes, int64(7000))

	for _, other := range c.Others(n) {
		other.Kill()
	}
	harness.Eventually(t, syncTimeout, "the last node reports a partial result", func(context.Context) error {
		var topic httpapi.Topic
		get(n, "/topics/orders", &topic)
		if topic.BucketBytes != bucketBytes || topic.SizeBytes != nil || len(topic.UnavailableShards) != 1 || len(topic.MissingNodes) != 2 {
			return fmt.Errorf("got %+v", topic)
		}
		return nil
	})
}
