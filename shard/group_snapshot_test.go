package shard

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/group"
)

// runGroup applies a group command. For heartbeats, topic "t" has three partitions.
func (m *testFSM) runGroup(timeMs int64, cmd group.Command) applyResult {
	m.t.Helper()
	if cmd.Heartbeat != nil {
		cmd.Heartbeat.Topics = map[string][]uint64{"t": {1, 2, 3}}
	}
	data, err := encodeGroup(timeMs, cmd)
	require.NoError(m.t, err)
	res := m.apply(data)
	require.NoError(m.t, res.err)
	return res
}

// withGroups returns a state machine with one group that is rebalancing and one whose only member has left.
func withGroups(tb testing.TB) *testFSM {
	tb.Helper()
	m := newTestFSM(tb)
	run := func(timeMs int64, cmd group.Command) { require.NoError(tb, m.runGroup(timeMs, cmd).rejection) }
	run(10, heartbeat("g", "a", 0, 1))
	run(20, heartbeat("g", "b", 0, 1))
	run(30, heartbeat("g", "a", 1, 2, 1, 2, 3))
	run(40, heartbeat("left", "c", 0, 1))
	require.NoError(tb, m.apply(encodeCommit(50, group.Commit{Group: "left", Committer: group.Committer{MemberID: "c", Epoch: 1}, Offsets: []group.Offset{{PartitionID: 1, Offset: 7, Metadata: "x"}}})).rejection)
	run(60, leave("left", "c", 1))
	return m
}

// Snapshots with groups must remain readable. This includes the older layout, which nests members in the group item and
// lacks the groups index. The same state must produce the same bytes.
func TestGoldenSnapshotWithGroups(t *testing.T) {
	const path = "testdata/snapshot-v1-group-items.golden"
	want := golden(t, path, persist(t, withGroups(t)))
	for _, old := range []string{path, "testdata/snapshot-v1-groups.golden"} {
		data, err := os.ReadFile(old)
		require.NoError(t, err)
		m := restored(t, data)
		if old == path {
			require.NotZero(t, m.fsm.state.groupsIndex)
		}
		m.fsm.state.groupsIndex = withGroups(t).fsm.state.groupsIndex
		require.Equal(t, want, persist(t, m), old)
		require.Equal(t, int64(60), m.group("left").GetChangedMs())
		require.Equal(t, withGroups(t).fsm.state.groups, m.fsm.state.groups)
	}
}

// A snapshot preserves the time at which a group was last used, even if the offset committed at that time has been
// deleted. Otherwise a restored replica would delete the group at a different time than the other replicas.
func TestSnapshotKeepsGroupLastUseTime(t *testing.T) {
	m := newTestFSM(t)
	require.NoError(t, m.commit(10, group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 1}}}))
	require.Equal(t, m.fsm.state.groups, restored(t, persist(t, m)).fsm.state.groups)
	require.NoError(t, m.commit(20, group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 2}}}))
	require.NoError(t, m.apply(encodeDrop(30, []uint64{2})).err)
	again := restored(t, persist(t, m))
	require.Equal(t, int64(20), again.group("g").GetChangedMs())
	require.Equal(t, persist(t, m), persist(t, again))
	for _, x := range []*testFSM{m, again} {
		require.NoError(t, x.runGroup(40, deleteGroup("g", 15)).rejection)
		require.True(t, x.fsm.state.groups.Has("g"))
	}
}

// A group's retention starts when its last member leaves or at its last commit. It is measured by entry timestamps, so
// a restored replica or a new leader reaches the same decision.
func TestGroupRetentionStartsAtLastUse(t *testing.T) {
	m := newTestFSM(t)
	commit := func(timeMs int64, c group.Commit) {
		c.Offsets = []group.Offset{{PartitionID: 1}}
		require.NoError(t, m.apply(encodeCommit(timeMs, c)).rejection)
	}
	commit(10, group.Commit{Group: "never had members"})
	require.NoError(t, m.runGroup(20, heartbeat("has members", "a", 0, 1)).rejection)
	commit(30, group.Commit{Group: "has members", Committer: group.Committer{MemberID: "a", Epoch: 1}})
	require.NoError(t, m.runGroup(40, heartbeat("was left", "a", 0, 1)).rejection)
	commit(50, group.Commit{Group: "was left", Committer: group.Committer{MemberID: "a", Epoch: 1}})
	require.NoError(t, m.runGroup(9000, leave("was left", "a", 1)).rejection)

	for _, x := range []*testFSM{m, restored(t, persist(t, m))} {
		x.index = 100
		for name, last := range map[string]int64{"never had members": 10, "was left": 9000} {
			require.NoError(t, x.runGroup(20_000, deleteGroup(name, last-1)).rejection)
			require.True(t, x.fsm.state.groups.Has(name), "the group was used after the cutoff")
			require.NoError(t, x.runGroup(20_000, deleteGroup(name, last)).rejection)
			require.False(t, x.fsm.state.groups.Has(name))
		}
		require.ErrorIs(t, x.runGroup(20_000, deleteGroup("has members", 19_000)).rejection, group.ErrNotEmpty)
		require.True(t, x.fsm.state.groups.Has("has members"))
	}
}

// Topic and member items belong to the preceding group item.
func TestSnapshotRejectsMembersWithoutGroup(t *testing.T) {
	header := &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Header{Header: &metav1.ShardSnapshotHeader{Version: snapshotVersion, Shard: 1}}}
	groupItem := &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Group{Group: &metav1.ShardGroup{Group: "g", Epoch: 1}}}
	offset := &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_GroupOffset{GroupOffset: &metav1.ShardGroupOffset{Group: "g"}}}
	member := &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_GroupMember{GroupMember: &metav1.ShardGroupMember{Spec: &metav1.GroupMemberSpec{MemberId: "a"}}}}
	topic := &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_GroupTopic{GroupTopic: &metav1.GroupTopic{Name: "t"}}}
	for name, items := range map[string][]*metav1.ShardSnapshotItem{
		"member first":         {header, member},
		"topic first":          {header, topic},
		"member after offsets": {header, groupItem, offset, member},
		"member twice":         {header, groupItem, member, member, offset},
	} {
		rs := newRestorer(1)
		var err error
		for _, item := range items {
			if err == nil {
				err = rs.add(item)
			}
		}
		require.Error(t, err, name)
	}
}
