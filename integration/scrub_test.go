package integration_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// The scrubber finds a flipped bit in a running node's log before any client reads it, and the replica is rebuilt
// without a restart. A missing object is reported until it is no longer referenced.
func TestScrubberRepairsCorruptLog(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{
		"shards": "1", "scrub-interval": "2s", "scrub-bytes-per-second": "256MiB", "tail-bytes": "0", "checkpoint-bytes": "64MiB",
		"merge-bytes-per-second": "0", // The scrubber ignores the objects that a merge has replaced.
	})})
	c.CreateTopic("orders", 2, nil)
	ledger := harness.NewLedger("orders")
	c.ProduceN(ledger, harness.ProducerConfig{Name: "early", Partitions: 2, RecordBytes: 1 << 10}, 100)
	c.WaitInSync(syncTimeout)
	waitUploaded(t, c, "orders")
	waitMetrics(t, c, "every node has scrubbed its logs", func(n *harness.Node, m harness.Metrics) error {
		if m.Sum("streamhouse_scrub_rounds_total", nil) < 2 || m.Sum("streamhouse_scrub_bytes_total", harness.Labels{"kind": "log"}) == 0 {
			return fmt.Errorf("%s has not finished scrubbing", n.ID)
		}
		return nil
	})
	waitSum(t, c, "streamhouse_scrub_bytes_total", harness.Labels{"kind": "object"}, func(sum float64) bool { return sum > 0 })
	require.Zero(t, c.MustSum("streamhouse_scrub_damaged_total", nil))

	n := c.ShardLeader(0)
	before := replicasOf(c, n)
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 2, Interval: 50 * time.Millisecond})
	require.NoError(t, harness.FlipBitInText(largestFile(t, filepath.Join(n.Dir, "shards"), isWAL), "early/"))
	waitReplaced(t, c, n, before)
	require.True(t, n.Running(), "the node must keep running")
	c.WaitInSync(syncTimeout)
	ledger.WaitAcked(t, 100, syncTimeout)
	p.Stop(t)
	ledger.Verify(t, c.Nodes...)

	// The object store rejects uploads, so the missing object cannot be rewritten. It is reported until its topic is
	// deleted permanently. The test takes the oldest object, because the leader change may have left a later one
	// uncommitted.
	defer c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: ".seg", Status: http.StatusServiceUnavailable})()
	require.NoError(t, c.Gateway.Delete(t.Context(), harness.Bucket, segmentObjects(t, c)[0]))
	waitCorruptObjects(t, c, 1)
	_, err := c.Nodes[0].DeleteTopicPermanently(callContext(t), &streamhousev1.DeleteTopicPermanentlyRequest{Name: "orders"})
	require.NoError(t, err)
	waitCorruptObjects(t, c, 0)
}

// segmentObjects returns the keys of the segment objects in the bucket, oldest first.
func segmentObjects(t *testing.T, c *harness.Cluster) []string {
	t.Helper()
	objects, err := c.Gateway.Objects(t.Context(), harness.Bucket, "test")
	require.NoError(t, err)
	var keys []string
	for key := range objects {
		if filepath.Ext(key) == ".seg" {
			keys = append(keys, key)
		}
	}
	require.NotEmpty(t, keys)
	// The last part of a key is its ULID. The shard precedes it, so whole keys sort in no useful order.
	slices.SortFunc(keys, func(a, b string) int { return strings.Compare(filepath.Base(a), filepath.Base(b)) })
	return keys
}

// waitCorruptObjects waits until the nodes report the given number of corrupt objects.
func waitCorruptObjects(t *testing.T, c *harness.Cluster, want float64) {
	t.Helper()
	waitSum(t, c, "streamhouse_scrub_damaged_objects", nil, func(corrupt float64) bool { return corrupt == want })
}

// Corrupt and deleted objects are rewritten from the local logs, after which a node without a replica can read them
// again. The list of corrupt objects survives a restart.
func TestCorruptObjectsAreRewritten(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 4, Flags: fastUploadFlags(map[string]string{
		"shards": "1", "scrub-interval": "2s", "scrub-bytes-per-second": "256MiB", "cache-bytes": "1MiB",
		"merge-bytes-per-second": "0", // The scrubber ignores the objects that a merge has replaced.
	})})
	c.CreateTopic("orders", 2, nil)
	ledger := harness.NewLedger("orders")
	for i := range 3 {
		c.ProduceN(ledger, harness.ProducerConfig{Name: fmt.Sprintf("p%d", i), Partitions: 2, RecordBytes: 1 << 10}, 100)
		waitUploaded(t, c, "orders")
	}
	c.WaitInSync(syncTimeout)
	readerIndex := slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return len(replicasOf(c, n)) == 0 })
	require.GreaterOrEqual(t, readerIndex, 0, "one node must have no replica")
	reader := c.Nodes[readerIndex]

	release := c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: ".seg", Status: http.StatusServiceUnavailable})
	defer release()
	keys := segmentObjects(t, c)
	last := len(keys) - 1
	require.NoError(t, c.Gateway.FlipBit(t.Context(), harness.Bucket, keys[last]))
	for _, key := range keys[:last] {
		require.NoError(t, c.Gateway.Delete(t.Context(), harness.Bucket, key))
	}
	prometheus := harness.StartPrometheus(t, c, harness.PrometheusOptions{
		ScrapeInterval: time.Second, RuleFiles: []string{deployPath(t, "prometheus", "rules", "alerts.yml")},
	})
	waitCorruptObjects(t, c, float64(len(keys)))
	prometheus.WaitValue(syncTimeout, `count(ALERTS{alertname="ObjectDamaged",alertstate="firing"})`, 1)
	// The first object was deleted, and it held offset 0 of at least one partition.
	require.True(t, slices.ContainsFunc([]int32{0, 1}, func(partition int32) bool {
		_, err := consume(callContext(t), reader, "orders", partition, 0, 0)
		return harness.IsCode(err, codes.DataLoss, "CORRUPT_DATA")
	}), "%s must read from the object store", reader.ID)

	leader := c.ShardLeader(0)
	leader.Stop()
	leader.Start()
	harness.Eventually(t, syncTimeout, "the restarted node reports the corrupt objects", func(ctx context.Context) error {
		m, err := leader.Metrics(ctx)
		if err == nil && m.Sum("streamhouse_scrub_damaged_objects", nil) == 0 {
			err = errors.New("no corrupt objects reported")
		}
		return err
	})

	release()
	prometheus.WaitValue(syncTimeout, `count(ALERTS{alertname="ObjectDamaged",alertstate="firing"}) or vector(0)`, 0)
	waitCorruptObjects(t, c, 0)
	require.GreaterOrEqual(t, c.MustSum("streamhouse_scrub_rewritten_objects_total", nil), float64(len(keys)))
	ledger.Verify(t, reader)
	ledger.Verify(t, c.Nodes...)
}
