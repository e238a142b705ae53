package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// checkedAt sets the checked index of a command that adds an object.
func checkedAt(index uint64, cmd *metav1.Command) *metav1.Command {
	switch c := cmd.GetCommand().(type) {
	case *metav1.Command_CommitSegments:
		c.CommitSegments.CheckedIndex = index
	case *metav1.Command_MergeSegments:
		c.MergeSegments.CheckedIndex = index
	case *metav1.Command_ReplaceSegments:
		c.ReplaceSegments.CheckedIndex = index
	}
	return cmd
}

// restart replaces the state with that of its own snapshot.
func (m *machine) restart() {
	m.tb.Helper()
	data := snapshotOf(m.tb, m.state.View())
	m.state = New()
	require.NoError(m.tb, m.state.Restore(bytes.NewReader(data)))
}

func TestLateCommitOfForgottenObjectIsRejected(t *testing.T) {
	merged := segment(1, 0, 10)
	merged.FirstUploadMs, merged.LastUploadMs = 1, 1
	for writer, command := range map[string]func(name string) *metav1.Command{
		"upload": func(name string) *metav1.Command { return commit(name, 0, segment(1, 10, 20)) },
		"merge":  func(name string) *metav1.Command { return merge(name, []string{"first"}, merged) },
		"repair": func(name string) *metav1.Command { return replace("first", commit(name, 0, segment(1, 0, 10))) },
	} {
		for _, level := range []uint32{1, FeatureLevelFloors - 1, FeatureLevelFloors} {
			t.Run(fmt.Sprintf("%s marked at level %d", writer, level), func(t *testing.T) {
				m := newMachine(t, initCluster(1), setLevel(level), createTopic(1, "t", 1, nil), commit("first", 0, segment(1, 0, 10)), drop("older"))
				before := m.index
				m.mustApply(drop("late"))
				m.mustApply(setLevel(FeatureLevelFloors))
				require.Equal(t, before, m.state.View().RenewCheckedIndex("late", before))
				renewed := m.state.View().RenewCheckedIndex("slow", before)
				m.restart()
				m.mustApply(forget("late", "older"))
				m.restart()
				require.Zero(t, m.state.View().NumDroppedObjects())

				require.Equal(t, before, m.state.View().RenewCheckedIndex("late", before))
				require.Contains(t, dumpResult(m.apply(checkedAt(before, command("late")))), "may have been deleted")
				require.Equal(t, "ok COMMITTED\n", dumpResult(m.apply(checkedAt(renewed, command("slow")))))

				m.mustApply(drop("other"))
				m.mustApply(forget("other"))
				require.Equal(t, "ok ALREADY_COMMITTED\n", dumpResult(m.apply(checkedAt(renewed, command("slow")))))
			})
		}
	}
}

// The writers of older releases send no checked index, and their replicas keep no floor.
func TestCommitFloorRequiresFeatureLevel(t *testing.T) {
	m := newMachine(t, initCluster(1), setLevel(FeatureLevelFloors-1), createTopic(1, "t", 1, nil), drop("a"), forget("a"))
	m.mustApply(commit("b", 0, segment(1, 0, 10)))
	m.mustApply(setLevel(FeatureLevelFloors))
	m.mustApply(commit("in flight during the switch", 0, segment(1, 10, 20)))
}

// An upload takes its checked index only after the transfer. That is safe because of what the janitor requires of an orphan.
func TestUnneededUploadCannotBeCommitted(t *testing.T) {
	for base := range int64(20) {
		m := newMachine(t, initCluster(1), createTopic(1, "t", 1, nil), commit("first", 0, segment(1, 0, 10)))
		footer := &metav1.ObjectFooter{ClusterId: "C1", Segments: []*metav1.FooterSegment{{Entry: segment(1, base, base+1), TopicUuid: uuidOf(1)}}}
		unneeded := m.state.View().ObjectUnneeded(footer)
		m.mustApply(trim(1, base))
		m.mustApply(commit("orphan", 0, segment(1, base, base+1)))
		require.Equal(t, !unneeded, m.state.View().ObjectListed("orphan"), base)
	}
}

func TestRecoveryResetsTheCommitFloor(t *testing.T) {
	c := newModelCluster(t)
	c.apply(setLevel(FeatureLevelFloors))
	first, second := c.upload(c.produce(plainID, 1)), c.upload(c.produce(plainID, 2))
	merged := c.merge(plainID, 0, 2)
	c.apply(drop(first, second), forget(first)) // The first object is in the bucket, as if a late PUT had recreated it.

	v, _ := c.plan(c.view())
	c.state = &State{view: v}
	require.True(t, v.ObjectListed(merged))
	require.Equal(t, []string{first}, slices.Collect(v.UnusedObjects()))
	require.True(t, v.ObjectDropped(second))
	c.apply(forget(second), checkedAt(v.Index(), commit("new", 0, segment(plainID, 2, 3))))
}
