package shard

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group"
)

// commitWithSequence returns a commit with a sequence number. Member "a" of group "g" commits an offset of partition 1.
func commitWithSequence(epoch int32, sequence, offset int64) group.Commit {
	return group.Commit{Group: "g", Committer: group.Committer{MemberID: "a", Epoch: epoch, Sequence: sequence}, Offsets: []group.Offset{{PartitionID: 1, Offset: offset}}}
}

// commit applies a commit and returns its rejection, if any.
func (m *testFSM) commit(timeMs int64, c group.Commit) error {
	m.t.Helper()
	res := m.apply(encodeCommit(timeMs, c))
	require.NoError(m.t, res.err)
	return res.rejection
}

func (m *testFSM) requireOffset(want int64) {
	m.t.Helper()
	require.Equal(m.t, []group.Offset{{PartitionID: 1, Offset: want}}, m.fsm.state.groups.Offsets("g", nil))
}

// The network delays the first attempt of a commit until its retry and a newer commit have been accepted. The late
// attempt must have no effect, even on a replica that was restored from a snapshot.
func TestLateCommit(t *testing.T) {
	m := newTestFSM(t)
	require.NoError(t, m.runGroup(10, heartbeat("g", "a", 0, 1)).rejection)
	first := commitWithSequence(1, 1, 5)
	require.NoError(t, m.commit(20, first), "the retry must be accepted")
	require.NoError(t, m.commit(30, first), "a duplicate of the stored commit succeeds")
	require.Equal(t, int64(20), m.group("g").GetChangedMs(), "a duplicate changes nothing")
	require.NoError(t, m.commit(40, commitWithSequence(1, 2, 9)))
	for _, x := range []*testFSM{m, restored(t, persist(t, m))} {
		x.index = 100
		before := x.members()
		require.ErrorIs(t, x.commit(50, first), group.ErrStaleCommit)
		x.requireOffset(9)
		require.Equal(t, int64(40), x.group("g").GetChangedMs())
		require.Equal(t, before, x.members())
		require.NoError(t, x.commit(60, commitWithSequence(1, 3, 2)), "a newer commit may rewind the offset")
		x.requireOffset(2)
		require.NoError(t, x.commit(70, commitWithSequence(1, 0, 3)), "a commit without a sequence is always accepted")
		require.ErrorIs(t, x.commit(80, commitWithSequence(1, 2, 9)), group.ErrStaleCommit)
	}
}

// A rejected commit does not use up its sequence number, so a valid retry is stored. A retry of a stored commit
// succeeds even if the member's epoch has changed.
func TestCommitRetryAcrossRebalance(t *testing.T) {
	m := newTestFSM(t)
	require.NoError(t, m.runGroup(10, heartbeat("g", "a", 0, 1)).rejection)
	require.ErrorIs(t, m.commit(20, commitWithSequence(7, 1, 5)), group.ErrFencedEpoch)
	require.NoError(t, m.commit(30, commitWithSequence(1, 1, 5)))
	require.NoError(t, m.runGroup(40, heartbeat("g", "b", 0, 1)).rejection)
	require.NoError(t, m.runGroup(50, heartbeat("g", "a", 1, 2, 1, 2, 3)).rejection)
	require.NoError(t, m.runGroup(60, heartbeat("g", "a", 1, 3, 1)).rejection) // the member is now at epoch 2
	require.ErrorIs(t, m.commit(70, commitWithSequence(1, 2, 6)), group.ErrFencedEpoch)
	require.NoError(t, m.commit(80, commitWithSequence(1, 1, 5)), "a retry of a stored commit must succeed")
	require.NoError(t, m.commit(90, commitWithSequence(2, 2, 6)))
	require.ErrorIs(t, m.commit(100, commitWithSequence(2, 1, 5)), group.ErrStaleCommit)
	m.requireOffset(6)
}

// The stored offset always comes from the commit with the highest sequence number, even if commits are delayed or
// repeated.
func TestCommitsInAnyOrder(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		r := group.NewRegistry()
		_, err := r.Apply(10, group.Command{Group: "g", Heartbeat: &group.Heartbeat{
			Spec: group.Spec{MemberID: "a", Topics: []string{"t"}}, Sequence: 1, Topics: map[string][]uint64{"t": {1}},
		}})
		require.NoError(t, err)
		offsets := rapid.SliceOfN(rapid.Int64Range(0, 50), 1, 8).Draw(rt, "offsets")
		newest := 0
		for range rapid.IntRange(1, 30).Draw(rt, "deliveries") {
			i := rapid.IntRange(1, len(offsets)).Draw(rt, "commit")
			commit := commitWithSequence(1, int64(i), offsets[i-1])
			err := r.Commit(20, &commit, func(uint64) bool { return false })
			if (err != nil) != (i < newest) {
				rt.Fatalf("commit %d after commit %d: %v", i, newest, err)
			}
			newest = max(newest, i)
			if got := r.Offsets("g", nil)[0].Offset; got != offsets[newest-1] {
				rt.Fatalf("newest commit %d has offset %d, but the stored offset is %d after commit %d", newest, offsets[newest-1], got, i)
			}
		}
	})
}

// Snapshots with commit sequence numbers must remain readable.
func TestGoldenSnapshotWithCommitSequence(t *testing.T) {
	m := newTestFSM(t)
	require.NoError(t, m.runGroup(10, heartbeat("g", "a", 0, 1)).rejection)
	require.NoError(t, m.commit(20, commitWithSequence(1, 300, 5)))
	want := golden(t, "testdata/snapshot-v1-commit-sequence.golden", persist(t, m))
	require.Equal(t, int64(300), restored(t, want).members()[0].GetCommitSequence())
}

// Until every node supports commit sequence numbers, commits are logged without them.
func TestCommitSequenceRequiresFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		n.run(heartbeat("g", "a", 0, 1))
		upgraded := n.metadata.state
		n.metadata.set(func(m *metadata) { m.state = fsm.New() })
		for _, cmd := range []*metav1.Command{
			{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "C1", ClusterName: "c", Shards: 1}}},
			{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevelCommitSequence - 1}}},
		} {
			n.metadata.do(t, cmd)
		}
		commit := func(sequence, offset int64) error {
			return n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{MemberID: "a", Epoch: 1, Sequence: sequence}, []group.Offset{{PartitionID: 1, Offset: offset}})
		}
		storedSequence := func() int64 {
			states, err := n.shard.groups.Groups(t.Context(), []string{"g"})
			require.NoError(t, err)
			return states[0].Members[0].CommitSequence
		}
		require.NoError(t, commit(5, 1))
		require.Zero(t, storedSequence())

		n.metadata.set(func(m *metadata) { m.state = upgraded })
		require.NoError(t, commit(5, 1))
		require.Equal(t, int64(5), storedSequence())
		require.ErrorIs(t, commit(4, 0), group.ErrStaleCommit)
		n.restart()
		require.Equal(t, int64(5), storedSequence(), "the sequence must be restored from the log")
		require.ErrorIs(t, commit(4, 0), group.ErrStaleCommit)
	})
}
