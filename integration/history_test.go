package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// waitUploaded waits until all current records of a topic are in the object store.
func waitUploaded(t *testing.T, c *harness.Cluster, topic string) {
	t.Helper()
	c.WaitUploaded(topic, syncTimeout)
}

// waitTruncated waits until no shard log on any node is larger than the given size.
func waitTruncated(t *testing.T, c *harness.Cluster, bytes float64) {
	t.Helper()
	waitMetrics(t, c, "the local logs are truncated", func(n *harness.Node, m harness.Metrics) error {
		for _, s := range m.Select("streamhouse_shard_log_bytes", nil) {
			if got := s.GetGauge().GetValue(); got > bytes {
				return fmt.Errorf("node %s: a shard's log has %.0f bytes", n.ID, got)
			}
		}
		return nil
	})
}

// Records that were truncated from the local log are read from S3, and later reads are served from the cache.
func TestTruncatedRecordsAreReadFromS3(t *testing.T) {
	t.Parallel()
	flags := earlyTruncationFlags()
	flags["merge-bytes-per-second"], flags["scrub-bytes-per-second"] = "0", "0" // The proxy would count their reads too.
	c := harness.StartCluster(t, harness.Options{Flags: flags})
	c.CreateTopic("orders", 3, nil)
	ledger := harness.NewLedger("orders")
	c.ProduceN(ledger, harness.ProducerConfig{Name: "p", Partitions: 3, RecordBytes: 8 << 10}, 100) // 8 MB per partition
	waitUploaded(t, c, "orders")
	waitTruncated(t, c, 2<<20)

	for _, n := range c.Nodes {
		logBytes := c.MustSum("streamhouse_shard_log_bytes", nil)
		before, gets := n.MustScrape(t), c.Proxy.Count(http.MethodGet, ".seg")
		ledger.Verify(t, n)
		first, firstGets := n.MustScrape(t), c.Proxy.Count(http.MethodGet, ".seg")
		misses := first.Sum("streamhouse_cache_misses_total", nil) - before.Sum("streamhouse_cache_misses_total", nil)
		require.Positivef(t, misses, "%s: the first read must miss the cache", n.ID)
		require.Greater(t, firstGets, gets, "%s must read from S3", n.ID)
		countedGets := first.Sum("streamhouse_s3_requests_total", harness.Labels{"operation": "GET"}) -
			before.Sum("streamhouse_s3_requests_total", harness.Labels{"operation": "GET"})
		require.GreaterOrEqual(t, countedGets, float64(firstGets-gets), "%s must count its GET requests", n.ID)

		// A last checkpoint may still be due. Nobody has read the records that it truncates from S3, so the reads start again.
		for {
			ledger.Verify(t, n) // a second read lets the prefetches of the first read finish
			firstGets = c.Proxy.Count(http.MethodGet, ".seg")
			ledger.Verify(t, n)
			remaining := c.MustSum("streamhouse_shard_log_bytes", nil)
			if remaining >= logBytes {
				break
			}
			logBytes = remaining
			ledger.Verify(t, n)
		}
		second := n.MustScrape(t)
		require.Greaterf(t, second.Sum("streamhouse_cache_hits_total", nil), first.Sum("streamhouse_cache_hits_total", nil),
			"%s: a later read must hit the cache", n.ID)
		require.Equalf(t, firstGets, c.Proxy.Count(http.MethodGet, ".seg"), "%s: a later read must not access S3", n.ID)
	}

	// After a restart, the nodes have only their disks and S3.
	c.KillAll()
	c.Start()
	c.WaitInSync(syncTimeout)
	ledger.Verify(t, c.Nodes...)
}

// A produce request with acks=durable returns only after the record is listed in the manifest.
func TestDurableAcks(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: stableLeaderFlags(map[string]string{"upload-interval": "1h"})})
	c.CreateTopic("orders", 1, nil)
	for range 5 {
		for _, n := range c.Nodes {
			offset, err := produce(callContext(t), n, "orders", 0, "x", streamhousev1.Acks_ACKS_DURABLE)
			require.NoError(t, err)
			resp, err := c.MetadataLeader().GetTopic(callContext(t), &streamhousev1.GetTopicRequest{Name: "orders"})
			require.NoError(t, err)
			require.Greater(t, resp.GetTopic().GetPartitions()[0].GetUploadedEndOffset(), offset, "the manifest must list the record")
		}
	}

	release := c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Hang: true})
	defer release()
	done := make(chan error, 1)
	go func() {
		_, err := produce(callContext(t), c.Nodes[0], "orders", 0, "durable", streamhousev1.Acks_ACKS_DURABLE)
		done <- err
	}()
	harness.Always(t, 2*time.Second, "no record is acknowledged while S3 is unresponsive", func(context.Context) error {
		if len(done) > 0 {
			return fmt.Errorf("the request returned: %w", <-done)
		}
		return nil
	})
	_, err := produce(callContext(t), c.Nodes[1], "orders", 0, "quorum", streamhousev1.Acks_ACKS_QUORUM)
	require.NoError(t, err, "acks=quorum must not wait for S3")
	release()
	require.NoError(t, <-done)
}

// Two nodes lose their disks, one after the other. Their replicas are rebuilt and no record is lost.
func TestReplicasAreRebuiltAfterDiskLoss(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: earlyTruncationFlags()})
	c.CreateTopic("orders", 3, nil)
	ledger := harness.NewLedger("orders")
	c.ProduceN(ledger, harness.ProducerConfig{Name: "old", Partitions: 3, RecordBytes: 8 << 10}, 50)
	waitUploaded(t, c, "orders")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "new", Partitions: 3, Interval: 30 * time.Millisecond})
	for _, n := range c.Nodes[:2] {
		before := replicasOf(c, n)
		n.Kill()
		n.Wipe()
		ledger.WaitAcked(t, 200, syncTimeout)
		n.Start()
		t.Logf("%s recovered in %v", n.ID, c.WaitInSync(2*time.Minute))
		for _, id := range replicasOf(c, n) {
			require.NotContains(t, before, id, "a replica that lost its disk must get a new id")
		}
		ledger.WaitAcked(t, 200, syncTimeout)
	}
	p.Stop(t)
	ledger.Verify(t, c.Nodes...)
}

// replicasOf returns the ids of a node's shard replicas.
func replicasOf(c *harness.Cluster, n *harness.Node) []string { return replicasIn(c.Status(), n) }

func replicasIn(st *streamhousev1.GetClusterStatusResponse, n *harness.Node) []string {
	var ids []string
	for _, s := range st.GetShards() {
		for _, r := range s.GetReplicas() {
			if r.GetNodeId() == n.ID {
				ids = append(ids, r.GetReplicaId())
			}
		}
	}
	slices.Sort(ids)
	return ids
}
