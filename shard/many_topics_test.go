package shard

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

func TestFilteredTopicsShareSeries(t *testing.T) {
	filter, err := topiclabel.Parse("kept")
	require.NoError(t, err)
	reg := prometheus.NewRegistry()
	m := NewMetrics(reg).WithTopics(filter)
	view := viewOf(t, "kept", "a", "b")
	m.SyncTopics(view)
	for _, name := range []string{"a", "b"} {
		m.seriesFor(name).sizes.Observe(4)
		id, _ := view().PartitionID(name, 0)
		m.countSegments(view(), id, 1, 1)
	}
	m.SyncTopics(view)
	m.ForgetPartitions(view)
	require.InDelta(t, 8, m.seriesFor("a").sizes.Sum(), 0)
	require.Equal(t, segmentCounts{2, 2}, m.segments.get(otherPartitions))
	for name, want := range map[string]int{"streamhouse_producer_records_total": 2, "streamhouse_producer_latency_seconds": 2, "streamhouse_segment_writes_total": 1} {
		got, err := testutil.GatherAndCount(reg, name)
		require.NoError(t, err)
		require.Equal(t, want, got, name)
	}
}

// A write that completes after its topic was deleted recreates the topic's series, but the next SyncTopics removes
// them.
func TestLateWriteLeavesNoSeries(t *testing.T) {
	m, view := NewMetrics(nil), viewOf(t, "kept")
	m.SyncTopics(view)
	before := testutil.CollectAndCount(m.latency)
	m.seriesFor("deleted")
	m.SyncTopics(view)
	require.Equal(t, before, testutil.CollectAndCount(m.latency))
}

func TestDeletedTopicsArePurgedTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		n.metadata.do(t, &metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevel}}})
		batch := new(metav1.Batch)
		for i := range byte(30) {
			name, id := fmt.Sprint("brief-", i), [16]byte{0: 1, 1: i}
			batch.Commands = append(batch.Commands, fsm.NewCommand(&metav1.CreateTopic{Name: name, Uuid: id[:], Partitions: 1, TimeMs: 1}), fsm.NewCommand(&metav1.DeleteTopic{Name: name, Uuid: id[:], TimeMs: 1}))
		}
		before := n.metadata.View().Index()
		n.metadata.do(t, &metav1.Command{Command: &metav1.Command_Batch{Batch: batch}})
		require.Eventually(t, func() bool { return len(n.metadata.View().DeletedTopics()) == 0 }, time.Minute, 10*time.Millisecond)
		require.Equal(t, before+2, n.metadata.View().Index(), "expected one command for the batch and one for the purge")

		// The placements can expire only if the shard reports its term.
		id := []byte("uuid-of-topic-99")
		n.metadata.do(t, fsm.NewCommand(&metav1.CreateTopic{Name: "later", Uuid: id, Partitions: 1}))
		n.metadata.do(t, fsm.NewCommand(&metav1.DeleteTopic{Name: "later", Uuid: id, TimeMs: (24 * time.Hour).Milliseconds()}))
		require.Eventually(t, func() bool { return n.metadata.View().NumPlacements() == 1 }, time.Minute, 10*time.Millisecond)
	})
}
