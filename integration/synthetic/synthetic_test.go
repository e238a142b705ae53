package synthetic

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/storage/segment"
)

func TestMain(m *testing.M) { harness.Main(m) }

// newSmallHistory returns a stopped node with half a day of history, which deletes unused objects within seconds.
func newSmallHistory(t *testing.T) *Cluster {
	t.Helper()
	shape := Busy(2000, 12*time.Hour)
	shape.Partitions, shape.BytesPerSecond, shape.PageEntries = 8, 1_600_000, 16
	c := NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: map[string]string{
		"shards": "2", "object-grace": "1s", "undelete-window": "1s", "scrub-bytes-per-second": "0",
	}})
	c.AddHistory(shape)
	return c
}

// A node accepts a small history as its own. It reads, seals, recovers and deletes it.
func TestNodeRunsOnSyntheticHistory(t *testing.T) {
	t.Parallel()
	c := newSmallHistory(t)
	h, node := c.History, c.Nodes[0]
	installed, err := c.BackedUp()
	require.NoError(t, err)
	require.NoError(t, c.CheckManifest(installed))
	objects := requireListingMatchesContents(t, c)

	start := func() {
		c.Start()
		c.WaitInSync(Timeout)
		for i, slot := range []int64{0, 8, 16, h.FirstOpenSlot(), h.Slots() - 8, h.Slots()} {
			require.NoError(t, c.CheckRecords(t.Context(), node, int32(i), slot))
		}
	}
	start()
	harness.Eventually(t, Timeout, "the node seals the next generation", func(context.Context) error {
		view, err := c.BackedUp()
		if err == nil && view.Sealed().Segments != h.FirstOpenSlot()*int64(h.Partitions) {
			err = fmt.Errorf("%d segments are sealed", view.Sealed().Segments)
		}
		return err
	})
	require.Zero(t, c.MustSum("streamhouse_merge_objects_total", nil), "a steady state has no merge that is due")
	node.Stop()
	c.Recover("--settle", "0s")
	start()
	recovered, err := c.BackedUp()
	require.NoError(t, err)
	require.NoError(t, c.CheckManifest(recovered))

	for _, topic := range []string{Topic, fillerTopic} {
		require.NoError(t, client.NewAdmin(c.Client(client.Config{})).DeleteTopic(t.Context(), topic))
	}
	harness.Eventually(t, Timeout, "the objects and pages are deleted", func(context.Context) error {
		if left := c.Bucket.store.list(h.clusterID+"/g1", "", 1); len(left) > 0 || c.Bucket.DeletedObjects() != objects {
			return fmt.Errorf("%d of %d objects are deleted; still listed: %v", c.Bucket.DeletedObjects(), objects, left)
		}
		return nil
	})
	require.Error(t, c.CheckManifest(recovered))
}

// Sealed history stays in the trash for longer than the grace period, and returns without a request for a segment.
func TestSealedHistoryIsRestored(t *testing.T) {
	t.Parallel()
	c := newSmallHistory(t)
	c.SetFlag("undelete-window", "1h")
	c.Start()
	c.WaitInSync(Timeout)
	node, before := c.Nodes[0], c.Bucket.Requests()
	_, err := node.DeleteTopic(t.Context(), &streamhousev1.DeleteTopicRequest{Name: Topic})
	require.NoError(t, err)
	harness.Always(t, 5*time.Second, "the janitor spares the history", func(context.Context) error {
		if n := c.Bucket.DeletedObjects(); n > 0 {
			return fmt.Errorf("%d objects were deleted", n)
		}
		return nil
	})
	_, err = node.UndeleteTopic(t.Context(), &streamhousev1.UndeleteTopicRequest{Name: Topic})
	require.NoError(t, err)
	require.Zero(t, c.Bucket.Requests().Since(before).Segments)

	for i, slot := range []int64{0, 16, c.History.FirstOpenSlot(), c.History.Slots()} {
		require.NoError(t, c.CheckRecords(t.Context(), node, int32(i), slot))
	}
	require.Positive(t, c.Bucket.Requests().Since(before).Segments, "the bucket must count the reads")
	harness.Eventually(t, Timeout, "a backup has the whole history again", func(context.Context) error {
		view, err := c.BackedUp()
		if err != nil {
			return err
		}
		return c.CheckManifest(view)
	})
}

// requireListingMatchesContents returns the number of the history's objects.
func requireListingMatchesContents(t *testing.T, c *Cluster) (objects int64) {
	t.Helper()
	s := c.Bucket.store
	all := s.list("", "", math.MaxInt32)
	var paged []attributes
	for page := s.list("", "", 7); len(page) > 0; page = s.list("", page[len(page)-1].name, 7) {
		paged = append(paged, page...)
	}
	require.Equal(t, all, paged)
	require.True(t, slices.IsSortedFunc(all, func(a, b attributes) int { return strings.Compare(a.name, b.name) }))
	for _, a := range all {
		found, _, ok := s.stat(a.name)
		require.True(t, ok, a.name)
		require.Equal(t, a, found)
		if _, ok := c.History.objectNamed(a.name); ok {
			objects++
		} else if fsm.IsPage(a.name) {
			data, err := s.read(a.name)
			require.NoError(t, err)
			require.Len(t, data, int(a.sizeBytes))
		}
	}
	requireWriterAgrees(t, c, objectID{0, c.History.slots - 1})
	return objects
}

// requireWriterAgrees compares an object with the one that segment.Writer makes of the same batches.
func requireWriterAgrees(t *testing.T, c *Cluster, id objectID) {
	t.Helper()
	h := c.History
	got, err := c.Bucket.store.read(h.name(id))
	require.NoError(t, err)
	numbers, _ := h.sharers(id.partition, id.slot)
	require.Greater(t, len(numbers), 1)
	padding := regexp.MustCompile("n{128,}").Find(got[h.layout(id).indexPosition(len(numbers)):])
	w := segment.NewWriter(segment.Source{
		ClusterID: h.clusterID, NodeID: string(padding), Shard: h.partitions[id.partition].shard, CreatedMs: h.createdMs(id),
	})
	for _, number := range numbers {
		w.Begin(segment.Partition{ID: h.partitions[number].id, Topic: Topic, TopicUUID: h.topicUUID, Number: number})
		for batch := h.firstBatch(id.slot); batch < h.firstBatch(id.slot+1); batch++ {
			head := h.head(number, batch)
			w.Append(slices.Concat(head[:], template[headBytes:]), batch*BatchRecords)
		}
	}
	written, err := w.Finish()
	require.NoError(t, err)
	var want bytes.Buffer
	_, err = want.ReadFrom(written.Body())
	require.NoError(t, err)
	require.True(t, bytes.Equal(want.Bytes(), got), "the objects differ")
}
