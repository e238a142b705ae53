package raftlog

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
)

func TestBytesAndSegmentsAreCounted(t *testing.T) {
	cfg, m := config(t), NewMetrics(nil).Shards
	const size = 5000 // three entries fill a segment
	cfg.SegmentBytes, cfg.CacheBytes, cfg.Writes = 16<<10, 2*size, m
	s := openStore(t, OpenWAL, cfg)
	fill(t, s, 1, 9, size)
	require.InDelta(t, s.LogBytes(), testutil.ToFloat64(m.written), 0)

	require.NoError(t, s.GetLog(9, new(raft.Log)))
	require.NoError(t, s.GetLog(1, new(raft.Log)))
	require.InDelta(t, logBytes(entry(1, size)), testutil.ToFloat64(m.readBack), 0, "only the newest entry is cached")

	require.NoError(t, s.DeleteRange(1, 6))
	fill(t, s, 10, 18, size)
	require.InDelta(t, 4, testutil.ToFloat64(m.newFiles), 0)
	require.InDelta(t, 2, testutil.ToFloat64(m.reusedFiles), 0)
}
