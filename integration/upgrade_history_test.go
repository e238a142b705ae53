//go:build nightly

package integration_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	quietPartitions = 30
	// maxQuietSegments is the most segments that a quiet partition may have.
	maxQuietSegments = 100
)

// A release leaves thousands of small segments, in objects that mostly hold the records of a deleted topic. After an
// upgrade under load, the manifest and the bucket shrink to their limits while the load continues. The cluster is then
// recovered from the rewritten objects with every record.
func TestUpgradeShrinksHistory(t *testing.T) {
	t.Parallel()
	for _, r := range releasesWith(func(r release) bool { return !r.hasMoves() }) { // Later releases merge their own segments.
		t.Run(r.commit, func(t *testing.T) {
			t.Parallel()
			u := startRelease(t, r, map[string]string{"upload-interval": "50ms", "object-grace": "2s"})
			quiet := writeFragmentedHistory(t, u.Cluster)
			before := measureStorage(t, u.Cluster)
			require.Greater(t, before.segments, int64(quietPartitions*maxQuietSegments))
			require.Greater(t, before.bucketBytes, 2*before.bucketLimit())

			u.startLoads(r)
			for _, n := range u.Nodes {
				u.check(t)
				n.Stop()
				n.SetFlag("upload-interval", "1s")
				u.restart(t, n, harness.Binary(t))
			}
			waitFeatureLevel(t, u.Cluster)
			quiet.Verify(t, u.Nodes[0]) // while its segments are being merged
			var after storage
			took := harness.Eventually(t, 10*time.Minute, "the history shrinks", func(ctx context.Context) error {
				_ = pause.For(ctx, 2*time.Second)    // Listing the bucket is expensive for the S3 server.
				after = measureStorage(t, u.Cluster) //nolint:contextcheck // measureStorage has its own timeouts
				return after.checkLimits()
			})
			t.Logf("before the upgrade: %+v; %v after it: %+v", before, took.Round(time.Second), after)
			u.check(t)
			for _, l := range u.loads {
				l.stop(t)
				l.verify(t)
			}

			u.recoverFromBucket(t)
			quiet.Verify(t, u.Nodes...)
			for _, l := range u.loads {
				l.verify(t)
			}
			u.enableCompaction(t)
		})
	}
}

// writeFragmentedHistory writes to the topic "quiet" until each of its partitions has too many segments. Their objects
// also hold large records of a topic that is then deleted.
func writeFragmentedHistory(t *testing.T, c *harness.Cluster) *harness.Ledger {
	t.Helper()
	shards := int32(len(c.Status().GetShards()))
	c.CreateTopic("quiet", quietPartitions, map[string]string{"retention.ms": "-1"})
	c.CreateTopic("deleted", shards, nil)
	quiet := harness.NewLedger("quiet")
	producers := []*harness.Producer{
		c.StartProducer(quiet, harness.ProducerConfig{Name: "p", Partitions: quietPartitions, BatchRecords: 1, Interval: 80 * time.Millisecond}),
		c.StartProducer(harness.NewLedger("deleted"), harness.ProducerConfig{Name: "p", Partitions: shards, RecordBytes: 4000, Interval: 80 * time.Millisecond}),
	}
	harness.Eventually(t, 5*time.Minute, "the quiet partitions have many segments", func(ctx context.Context) error {
		topic, err := c.TryTopic(ctx, "quiet")
		if err != nil {
			return err
		}
		for _, p := range topic.GetPartitions() {
			if p.GetSegments() < maxQuietSegments+20 {
				return fmt.Errorf("partition %d has %d segments", p.GetPartition(), p.GetSegments())
			}
		}
		return nil
	})
	for _, p := range producers {
		p.Stop(t)
	}
	waitUploaded(t, c, "quiet")
	require.NoError(t, client.NewAdmin(c.Client(client.Config{})).DeleteTopic(callContext(t), "deleted"))
	return quiet
}

// storage compares the manifest with the bucket. It does not rely on the merger's own figures.
type storage struct {
	shards, segments, mostSegmentsPerPartition int64
	liveBytes, bucketBytes                     int64
}

func measureStorage(t *testing.T, c *harness.Cluster) storage {
	t.Helper()
	s := storage{shards: int64(len(c.Status().GetShards()))}
	for _, name := range topicNames(t, c) {
		for _, p := range c.Topic(name).GetPartitions() {
			s.segments += p.GetSegments()
			s.mostSegmentsPerPartition = max(s.mostSegmentsPerPartition, p.GetSegments())
			s.liveBytes += p.GetSegmentBytes()
		}
	}
	var err error
	s.bucketBytes, err = bucketBytes(t.Context(), c)
	require.NoError(t, err)
	return s
}

func (s storage) bucketLimit() int64 { return s.liveBytes*13/10 + s.shards<<20 }

func (s storage) checkLimits() error {
	if s.mostSegmentsPerPartition > maxQuietSegments || s.bucketBytes > s.bucketLimit() {
		return fmt.Errorf("%+v exceeds %d segments or %d bytes", s, maxQuietSegments, s.bucketLimit())
	}
	return nil
}

// recoverFromBucket waits until the bucket has everything, wipes all nodes, and recovers the cluster.
func (u *upgrade) recoverFromBucket(t *testing.T) {
	t.Helper()
	for _, name := range topicNames(t, u.Cluster) {
		waitUploaded(t, u.Cluster, name)
	}
	waitMetadataBackup(t, u.Cluster)
	wipeAll(u.Cluster)
	plan, _, err := runRecover(t, u.Cluster, "--execute")
	require.NoError(t, err)
	require.Zero(t, plan.LostRecords)
	require.Empty(t, plan.Skipped)
	u.Start()
	u.WaitInSync(syncTimeout)
}

func topicNames(t *testing.T, c *harness.Cluster) (names []string) {
	t.Helper()
	require.NoError(t, harness.Retry(callContext(t), c.Clients(), func(ctx context.Context, cl *harness.Client) error {
		listed, err := cl.ListTopics(ctx, &streamhousev1.ListTopicsRequest{})
		for _, topic := range listed.GetTopics() {
			names = append(names, topic.GetName())
		}
		return err
	}))
	return names
}
