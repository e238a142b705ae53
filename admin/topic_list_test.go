package admin

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// The pages of a ranking, one after the other, equal the sorted list.
func TestRankEqualsSorting(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		q := TopicQuery{Search: []string{"", "T0", "1"}[rnd.IntN(3)], Order: TopicOrder(rnd.IntN(2)), Limit: 1 + rnd.IntN(12)}
		var table topicTable
		var visible []bool
		var values []float64
		want := []int{}
		for i := range rnd.IntN(150) {
			name := fmt.Sprintf("t%03d", i)
			table.rows, visible = append(table.rows, topicRow{name: name, lowerName: name}), append(visible, rnd.IntN(5) > 0)
			values = append(values, float64(rnd.IntN(1+int(seed))))
			if visible[i] && strings.Contains(name, strings.ToLower(q.Search)) {
				want = append(want, i)
			}
		}
		if q.Order != ByName {
			slices.SortStableFunc(want, func(a, b int) int { return cmp.Compare(values[b], values[a]) })
		}
		got := []int{}
		for {
			page := table.rank(q, visible, func(row int) float64 { return values[row] })
			require.Equal(t, len(want), page.total, "seed %d", seed)
			for _, r := range page.rows {
				got = append(got, r.row)
			}
			if q.After = page.next; q.After == nil {
				break
			}
			require.Len(t, page.rows, q.Limit, "seed %d", seed)
			require.Less(t, len(got), len(want), "seed %d", seed)
		}
		require.Equal(t, want, got, "seed %d", seed)
	}
}

// After any change of the metadata, the index equals a new one. Only changes to topics rebuild it.
func TestTopicIndexFollowsTheMetadata(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	id := f.Meta.CreateTopic(t, "t", 2, nil).PartitionIDs[0]
	f.Store(t, id, "a", "b")
	table, _ := f.topicIndex.current(f.Meta.View)
	check := func(rebuilt bool, wantBytes int64) {
		t.Helper()
		previous := table
		var view *fsm.View
		table, view = f.topicIndex.current(f.Meta.View)
		want := newTopicTable(view)
		require.Equal(t, rebuilt, table != previous)
		require.Equal(t, want.rows, table.rows)
		require.Equal(t, want.bucketBytes, table.bucketBytes)
		require.Equal(t, wantBytes, slices.Max(table.bucketBytes))
	}
	f.UploadAs(t, "one", id, 1)
	f.UploadAs(t, "two", id, 2)
	check(false, 1000)
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{PartitionId: id, LogStartOffset: 1}}})
	check(false, 500)
	_, err := f.AlterTopic(t.Context(), &streamhousev1.AlterTopicRequest{Name: "t", Partitions: 3})
	require.NoError(t, err)
	check(true, 500)
	f.Meta.DeleteTopic(t, "t")
	check(true, 0)
	f.Meta.SimulateRecovery(t)
	check(true, 0)
}
