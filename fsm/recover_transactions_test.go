package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// withOpenPart returns a cluster whose objects a and b list a part that is open from offset 4.
func withOpenPart(t *testing.T, level uint32) *lostCluster {
	t.Helper()
	c := newLostCluster(t)
	c.mustApply(setLevel(level))
	c.create("t", 1)
	for i, name := range []string{"a", "b"} {
		e, shard := c.put(name, "t", 0, int64(10*i), int64(10*i+10))
		c.mustApply(commit(name, shard, withTransactions(e, 4, -1, 4)))
	}
	return c
}

func TestRecoveryAbandonsOpenParts(t *testing.T) {
	for _, tc := range []struct {
		level, wantLevel uint32
		missing          string
		stableEnd        int64
		undecided        []int64
	}{
		{FeatureLevelSafeguards, FeatureLevelSafeguards, "", 20, nil},
		{FeatureLevelMoves, FeatureLevelMoves, "a", 4, []int64{0}},
		{FeatureLevelTransactions, FeatureLevelSafeguards, "b", 20, []int64{6}},
	} {
		c := withOpenPart(t, tc.level)
		c.lose(tc.missing)
		v, report := c.runRecovery(c.state.View())
		require.Equal(t, tc.wantLevel, v.FeatureLevel())
		require.Equal(t, tc.stableEnd, partitionOf(t, restoreView(t, snapshotOf(t, v)), "t", 0).StableEnd())
		var undecided []int64
		for _, g := range report.Topics[0].Partitions[0].Gaps {
			undecided = append(undecided, g.Undecided)
		}
		require.Equal(t, tc.undecided, undecided)
	}
}

// Object c does not list the part. In the same recovery epoch that means a commit, but not in a later one.
func TestAbandonedPartsSurviveTheLossOfAllBackups(t *testing.T) {
	for epoch, aborted := range map[string]bool{"": false, "R0": true} {
		c := withOpenPart(t, FeatureLevelSafeguards)
		c.epoch = epoch
		e, _ := c.put("c", "t", 0, 20, 30)
		withTransactions(e, -1, -1, 30)
		v, _ := c.runRecovery(nil)
		require.Equal(t, aborted, partitionOf(t, v, "t", 0).Segments[1].ListsAbortedBelow(5), epoch)
	}
}
