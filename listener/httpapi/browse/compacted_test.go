package browse

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

func TestSearchFindsAKeyThatIsUpdatedMeanwhile(t *testing.T) {
	f := newFixture(t, 1, true)
	f.Meta.FinishUpgrade(t)
	id := f.Meta.CreateTopic(t, "c", 1, map[string]string{fsm.ConfigCleanupPolicy: "compact"}).PartitionIDs[0]
	f.Script(t, id, "p p")
	search, err := f.Search(t.Context(), SearchRequest{Source: Source{Topic: "c"}, Limit: 10})
	require.NoError(t, err)
	defer search.Close()

	f.Script(t, id, "p p")
	f.UploadAs(t, "a", id, 4)
	f.Compact(t, id, "a", 3)
	var found []Record
	require.NoError(t, search.Run(t.Context(), func(r []Record, _ Progress) error { found = append(found, r...); return nil }))
	require.Equal(t, []int64{3}, offsetsIn(found))
	require.Equal(t, search.Progress().Total, search.Progress().Scanned)
}

func TestSearchEndsAlthoughProducersOutrunIt(t *testing.T) {
	f := newFixture(t, 1, true)
	f.Meta.FinishUpgrade(t)
	id := f.Meta.CreateTopic(t, "c", 1, map[string]string{fsm.ConfigCleanupPolicy: "compact"}).PartitionIDs[0]
	f.Script(t, id, "p")
	search, err := f.Search(t.Context(), SearchRequest{Source: Source{Topic: "c"}, Limit: 10})
	require.NoError(t, err)
	defer search.Close()

	l := search.group[0].lane
	for round := range maxExtensions + 1 {
		l.from = l.to
		f.Script(t, id, "p")
		f.UploadAs(t, strconv.Itoa(round), id, l.to+1)
		require.Equal(t, round < maxExtensions, l.extend() > 0)
	}
}

func TestPagesEndInTheGapBeforeAnOpenTransaction(t *testing.T) {
	f := newFixture(t, 1, true)
	f.Meta.FinishUpgrade(t)
	id := f.Meta.CreateTopic(t, "c", 1, map[string]string{fsm.ConfigCleanupPolicy: "compact"}).PartitionIDs[0]
	f.Script(t, id, "p 1 a1 2 p")
	f.UploadAs(t, "a", id, 3)
	f.Compact(t, id, "a", 0)
	for _, backward := range []bool{false, true} {
		require.Equal(t, []int64{0}, f.pageOffsets(Source{Topic: "c"}, backward))
	}
}
