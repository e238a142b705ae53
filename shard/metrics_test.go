package shard

import (
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

// A partition's counters are kept until its topic is deleted. They are then removed, even if another node is the
// leader.
func TestDeletedTopicSegmentCountsAreRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		m := NewMetrics(nil)
		m.segments.add(1, 2, 1)
		m.ForgetPartitions(n.metadata.View)
		require.Equal(t, segmentCounts{2, 1}, m.segments.get(1))

		n.metadata.deleteTopic(t)
		m.ForgetPartitions(func() *fsm.View {
			m.segments.add(7, 1, 0) // a partition that is newer than the view
			return n.metadata.View()
		})
		require.Zero(t, m.segments.get(1))
		require.Equal(t, segmentCounts{1, 0}, m.segments.get(7))
	})
}

// The leader exports a partition's series even before its first segment, because a dashboard panel counts the series.
func TestLedPartitionsHaveSeries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		n := newNode(t, 2, func(c *Config) { uploadOnDemand(c); c.Metrics = NewMetrics(reg) })
		for _, want := range []int{4, 0} {
			series, err := testutil.GatherAndCount(reg, "streamhouse_segment_writes_total", "streamhouse_segment_flushes_total")
			require.NoError(t, err)
			require.Equal(t, want, series)
			n.shutDown()
		}
	})
}
