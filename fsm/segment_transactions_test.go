package fsm

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// withTransactions adds a summary to an entry. A negative offset is absent.
func withTransactions(e *metav1.SegmentEntry, unstableFrom, abortedFrom, dataEnd int64) *metav1.SegmentEntry {
	t := SegmentTransactions{
		UnstableFrom: unstableFrom, AbortedFrom: abortedFrom, DataEnd: dataEnd, Present: true, HasOpen: unstableFrom >= 0, HasAborted: abortedFrom >= 0,
	}
	e.Transactions = t.proto()
	return e
}

func transactional(tb testing.TB) *machine {
	tb.Helper()
	return newMachine(tb, initCluster(1), setLevel(FeatureLevelTransactions), createTopic(1, "t", 1, compactPolicy),
		commit("a", 0, withTransactions(segment(1, 0, 10), 0, 3, 2)), commit("b", 0, withTransactions(segment(1, 10, 20), 0, -1, 12)))
}

func TestRewritesMustKeepTransactions(t *testing.T) {
	ab := func(unstableFrom, abortedFrom, dataEnd int64) *metav1.Command {
		return merge("m", []string{"a", "b"}, withTransactions(mergedSegment(1, 0, 20, 200), unstableFrom, abortedFrom, dataEnd))
	}
	for name, tc := range map[string]struct {
		cmd  *metav1.Command
		want metav1.SegmentOutcome
	}{
		"copy":                          {ab(0, 3, 12), committed},
		"copy without a summary":        {merge("m", []string{"a", "b"}, mergedSegment(1, 0, 20, 200)), stale},
		"copy without the open part":    {ab(-1, 3, 12), stale},
		"copy without the range":        {ab(0, -1, 12), stale},
		"copy with a later range":       {ab(0, 4, 12), stale},
		"copy with another data end":    {ab(0, 3, 2), stale},
		"compaction without the range":  {compacting(ab(0, -1, 12)), committed},
		"compaction without the part":   {compacting(ab(-1, 3, 12)), stale},
		"repair":                        {replace("a", commit("r", 0, withTransactions(segment(1, 0, 10), 0, 3, 2))), committed},
		"repair without the open parts": {replace("a", commit("r", 0, withTransactions(segment(1, 0, 10), -1, 3, 2))), stale},
	} {
		require.Equal(t, []metav1.SegmentOutcome{tc.want}, transactional(t).apply(tc.cmd).GetSegments(), name)
	}
}

func TestSnapshotHasSegmentTransactions(t *testing.T) {
	m, restored := transactional(t), New()
	require.NoError(t, restored.Restore(bytes.NewReader(snapshotOf(t, m.state.View()))))
	p, _ := restored.View().Partition(1)
	require.True(t, p.HasTransactions())
	require.Equal(t, []int64{0, 12}, []int64{p.StableEnd(), p.DataEnd()})
	require.Equal(t, []bool{false, true}, []bool{p.Segments[0].ListsAbortedBelow(3), p.Segments[0].ListsAbortedBelow(4)})

	m.mustApply(trim(1, 15))
	p, _ = m.state.View().Partition(1)
	require.Equal(t, []int64{15, 15}, []int64{p.StableEnd(), p.DataEnd()}, "neither is below the log start offset")
	require.NotNil(t, m.apply(commit("c", 0, withTransactions(segment(1, 20, 30), 30, -1, 12))).GetRejection())
}
