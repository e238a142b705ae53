package shard

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/shard/group"
)

// withGroupCounters returns a leader with counters for the groups "gone" and "kept", which have no members left. Both
// have committed offsets for partition 1, and "kept" also has one for partition 2.
func withGroupCounters(t *testing.T) *testFSM {
	t.Helper()
	m := newTestFSM(t) // its entries have term 0, which matches the default leaderTerm, so it counts as the leader
	for name, ids := range map[string][]uint64{"gone": {1}, "kept": {1, 2}} {
		require.NoError(t, m.runGroup(10, heartbeat(name, "a", 0, 1)).rejection)
		by := group.Committer{MemberID: "a", Epoch: 1}
		for _, id := range ids {
			for _, offset := range []int64{0, 5} {
				require.NoError(t, m.commit(10, group.Commit{Group: name, Committer: by, Offsets: []group.Offset{{PartitionID: id, Offset: offset}}}))
			}
		}
		require.NoError(t, m.runGroup(10, leave(name, "a", 1)).rejection)
		require.Contains(t, m.fsm.rebalances, name)
		require.Len(t, m.fsm.committedRecords[name], len(ids))
	}
	return m
}

// The counters of deleted groups and partitions are removed, whether the replica applies the deletion or learns of it
// from a snapshot.
func TestGroupCountersArePruned(t *testing.T) {
	current, lagging := withGroupCounters(t), withGroupCounters(t)
	require.NoError(t, current.apply(encodeDrop(20, []uint64{1})).err)
	require.False(t, current.fsm.state.groups.Has("gone"))
	require.NoError(t, lagging.fsm.Restore(io.NopCloser(bytes.NewReader(persist(t, current)))))

	for name, m := range map[string]*testFSM{"drop entry": current, "snapshot": lagging} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, map[string]map[uint64]uint64{"kept": {2: 5}}, m.fsm.committedRecords)
			require.NotContains(t, m.fsm.rebalances, "gone")
			require.Contains(t, m.fsm.rebalances, "kept")
		})
	}
}
