package shard

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// withLogIndex returns a populated state machine whose snapshots include the log index. Its log contains one rejected
// batch.
func withLogIndex(tb testing.TB) *testFSM {
	tb.Helper()
	m := populatedFSM(tb)
	m.fsm.replicaID = "n1/A"
	require.True(tb, m.append(80, 7, batchConfig{n: 3, id: 5, value: "a"}).Duplicate)
	return m
}

// A replica restores its log index from its own snapshot, and ignores the index in another replica's snapshot.
func TestSnapshotRestoresLogIndex(t *testing.T) {
	m := withLogIndex(t)
	data := persist(t, m)
	again := restoredBy(t, "n1/A", data)
	require.Equal(t, m.index, again.fsm.index)
	require.Equal(t, []batchPosition{{8, 0}}, again.fsm.local.rejected)
	require.Len(t, again.fsm.local.index, len(m.fsm.local.index))
	for id, x := range m.fsm.local.index {
		require.Equal(t, x.points, again.fsm.local.index[id].points, "partition id %d", id)
	}
	require.Equal(t, data, persist(t, again), "the same state and log give the same bytes")

	again.index = m.index
	again.append(90, 7, batchConfig{n: 1, id: -1})
	points := again.fsm.local.index[7].points
	require.Equal(t, point{base: 5, index: m.index + 1}, points[len(points)-1], "the first batch after a snapshot must be an index point")

	other := restoredBy(t, "n2/B", data)
	require.Empty(t, other.fsm.local.index)
	require.Empty(t, other.fsm.local.rejected)
	require.Equal(t, m.index, other.fsm.index)
}

// Snapshots with a log index must remain readable.
func TestGoldenSnapshotWithLogIndex(t *testing.T) {
	golden(t, "testdata/snapshot-v1-log.golden", persist(t, withLogIndex(t)))
}

// If the log index is unreadable, the rest of the snapshot is still used.
func TestSnapshotWithUnreadableLogIndex(t *testing.T) {
	state := persist(t, populatedFSM(t))
	intact := persist(t, withLogIndex(t))
	for n := len(state); n < len(intact); n++ {
		decoded, err := readSnapshot(bytes.NewReader(intact[:n]), 1)
		require.NoError(t, err)
		require.Nil(t, decoded.log)
	}
}

// The log index is appended after the part of the snapshot that older versions read, so they can ignore it.
func TestOlderVersionsReadSnapshots(t *testing.T) {
	m := populatedFSM(t)
	older := persist(t, m)
	m.fsm.replicaID = "n1/A"
	require.True(t, bytes.HasPrefix(persist(t, m), older))
}

// An inconsistent log index is rejected.
func TestInconsistentLogIndexIsRejected(t *testing.T) {
	log := &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Log{Log: &metav1.ShardLog{ReplicaId: "n1/A", FirstIndex: 3, LastIndex: 9}}}
	points := func(id uint64, offsets []int64, indexes ...uint64) *metav1.ShardSnapshotItem {
		return &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_LogPoints{LogPoints: &metav1.ShardLogPoints{
			PartitionId: id, BaseOffsets: offsets, Indexes: indexes,
		}}}
	}
	rejections := func(indexes []uint64, positions ...uint32) *metav1.ShardSnapshotItem {
		return &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_LogRefusals{LogRefusals: &metav1.ShardLogRefusals{Indexes: indexes, Places: positions}}}
	}
	for name, tt := range map[string]struct {
		ok    bool
		items []*metav1.ShardSnapshotItem
	}{
		"points and rejections":                {true, []*metav1.ShardSnapshotItem{log, points(7, []int64{0, 3}, 3, 9), rejections([]uint64{4, 4, 5}, 0, 2, 0)}},
		"points before the log item":           {false, []*metav1.ShardSnapshotItem{points(7, []int64{0}, 3)}},
		"two log items":                        {false, []*metav1.ShardSnapshotItem{log, log}},
		"no replica id":                        {false, []*metav1.ShardSnapshotItem{{Item: &metav1.ShardSnapshotItem_Log{Log: &metav1.ShardLog{}}}}},
		"item of another type":                 {false, []*metav1.ShardSnapshotItem{log, {Item: &metav1.ShardSnapshotItem_Batch{Batch: &metav1.ShardBatch{}}}}},
		"unknown partition":                    {false, []*metav1.ShardSnapshotItem{log, points(99, []int64{0}, 3)}},
		"duplicate points":                     {false, []*metav1.ShardSnapshotItem{log, points(7, []int64{0}, 3), points(7, []int64{0}, 3)}},
		"points split over two items":          {true, []*metav1.ShardSnapshotItem{log, points(7, []int64{0}, 3), points(7, []int64{3}, 9)}},
		"more offsets than indexes":            {false, []*metav1.ShardSnapshotItem{log, points(7, []int64{0, 1}, 3)}},
		"offsets out of order":                 {false, []*metav1.ShardSnapshotItem{log, points(7, []int64{3, 0}, 3, 9)}},
		"indexes out of order":                 {false, []*metav1.ShardSnapshotItem{log, points(7, []int64{0, 3}, 9, 3)}},
		"point before the first index":         {false, []*metav1.ShardSnapshotItem{log, points(7, []int64{0}, 2)}},
		"point after the snapshot":             {false, []*metav1.ShardSnapshotItem{log, points(7, []int64{0}, 10)}},
		"point at the high watermark":          {false, []*metav1.ShardSnapshotItem{log, points(7, []int64{5}, 3)}},
		"more rejected entries than positions": {false, []*metav1.ShardSnapshotItem{log, rejections([]uint64{4})}},
		"duplicate rejection":                  {false, []*metav1.ShardSnapshotItem{log, rejections([]uint64{4}, 0), rejections([]uint64{4}, 0)}},
		"rejections out of order":              {false, []*metav1.ShardSnapshotItem{log, rejections([]uint64{4, 4}, 2, 0)}},
		"wrong count in the end item":          {false, []*metav1.ShardSnapshotItem{log, {Item: &metav1.ShardSnapshotItem_End{End: &metav1.ShardSnapshotEnd{Items: 9}}}}},
	} {
		t.Run(name, func(t *testing.T) {
			rs := newRestorer(1)
			rs.state = populatedFSM(t).fsm.state
			var err error
			for _, item := range tt.items {
				if err == nil {
					err = rs.addLog(item)
				}
			}
			if tt.ok {
				require.NoError(t, err)
			} else {
				require.Error(t, err)
			}
		})
	}
}

// Uploaded records can be read from the local log until it is truncated, even after a restart.
func TestLocalLogIsReadableAfterRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, func(c *Config) { c.TailBytes, c.Replica.RetainBytes = 0, 1<<20 })
		for _, name := range []string{"a", "b", "c"} {
			n.write(1, 3, name, true)
		}
		n.waitUploaded()
		n.checkpoint()
		n.write(1, 1, "d", false)
		want := values{"a0", "a1", "a2", "b0", "b1", "b2", "c0", "c1", "c2", "d0"}
		requireInLog := func() {
			t.Helper()
			for offset := range int64(len(want)) {
				data, err := n.shard.Read(t.Context(), 1, offset, 1)
				require.NoError(t, err, "offset %d", offset)
				require.NotEmpty(t, data)
			}
			n.requireLog(1, 0, want)
		}
		requireInLog()
		for range 2 { // the second restart uses an index that was itself restored
			n.restart()
			requireInLog()
			n.waitUploaded()
			n.checkpoint()
		}
	})
}

// A restored index point is not used if its log entry has been truncated.
func TestTruncatedIndexPointIsIgnored(t *testing.T) {
	again := restoredBy(t, "n1/A", persist(t, withLogIndex(t)))
	_, ok := again.fsm.cursorLocked(7, 0, 1)
	require.True(t, ok)
	_, ok = again.fsm.cursorLocked(7, 0, 2)
	require.False(t, ok)
}
