package broker

import (
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard"
)

// runConcurrently starts f and waits up to 100 ms for it to finish. That wait times out if f needs a lock that the
// caller holds. The returned function waits until f has finished.
func runConcurrently(f func()) (wait func()) {
	var wg sync.WaitGroup
	ended := make(chan struct{})
	wg.Go(func() {
		defer close(ended)
		f()
	})
	select {
	case <-ended:
	case <-time.After(100 * time.Millisecond):
	}
	return wg.Wait
}

// A topic that is created while sync works from an older view keeps its counts.
func TestSyncKeepsConcurrentlyCreatedTopic(t *testing.T) {
	f := newFixture(t)
	var wait func()
	f.Meta.OnView(func() { // called by sync
		f.Meta.CreateTopic(t, "t", 1, nil)
		wait = runConcurrently(func() { f.countConsumed("t", "", 1) })
	})
	f.syncTopics()
	wait()
	f.syncTopics()
	require.InDelta(t, 1, testutil.ToFloat64(f.metrics.consumerRecords.WithLabelValues("t", "")), 0)
}

// If a topic is deleted after a request has found it, counting the request does not recreate its series.
func TestCountingDoesNotRecreateDeletedTopic(t *testing.T) {
	f := newFixture(t)
	topic := f.Meta.CreateTopic(t, "t", 1, nil)
	before := testutil.CollectAndCount(f.metrics.consumerRecords)
	f.Meta.OnView(func() { // called by addTopic
		f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{Name: "t", Uuid: topic.UUID[:], TimeMs: 9}}})
	})
	f.countConsumed("t", "", 1)
	require.Equal(t, before, testutil.CollectAndCount(f.metrics.consumerRecords))
}

// The cached high watermark of a new partition survives a sweep that works from an older view.
func TestWatermarkSweepKeepsNewPartition(t *testing.T) {
	f := newFixture(t)
	var wait func()
	var id uint64
	f.Meta.OnView(func() { // called by sync
		id = f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
		wait = runConcurrently(func() { f.watermarks.Raise(id, shard.Bounds{HighWatermark: 5}) })
	})
	f.watermarks.Sync(f.Meta.View)
	wait()
	require.EqualValues(t, 5, f.watermarks.Raise(id, shard.Bounds{}).HighWatermark)
}
