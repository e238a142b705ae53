package share

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestCountsAreTrueBeforeAnyWorkerReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true")
		f.produce(plain(1)...)
		f.produce(slices.Repeat([]record.Record{delayed(time.Hour)}, 500)...)
		f.produce(keyed("aab")...)
		require.Equal(t, Counts{Ready: 4, Delayed: 500}, f.stats().Counts)
		listed, err := f.leader.Unsettled(t.Context(), f.key, 500, AnyState, 2)
		require.NoError(t, err)
		require.Equal(t, []Unsettled{{Offset: 500, State: Delayed, DueMs: time.Now().Add(time.Hour).UnixMilli()}, {Offset: 501, State: Ready}}, listed)

		f.change(&metav1.ChangeShareGroup{SetConfig: map[string]string{groupconfig.Ordering: "key"}})
		require.Equal(t, Counts{Ready: 3, Delayed: 500, Blocked: 1}, f.stats().Counts, "the survey has fixed no state")
		f.receive("0 501 503")
		f.produce(keyed("bc")...)
		f.produce(keyed("a")...)
		require.Equal(t, Counts{Ready: 1, Locked: 3, Delayed: 500, Blocked: 3}, f.stats().Counts)
		f.change(&metav1.ChangeShareGroup{Delete: true})
		f.pass(2 * time.Second)
		require.Zero(t, f.leader.term.Load().surveyed.Load())
	})
}

func TestBacklogBeyondTheSurvey(t *testing.T) {
	for keys, want := range map[string]Stats{
		"ab": {Counts: Counts{Ready: 2, Blocked: 298}},
		"-":  {Counts: Counts{Ready: 300}, Unexamined: 200},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, groupconfig.Ordering, "key", groupconfig.MaxUnsettled, "100")
			f.produce(keyed(strings.Repeat(keys, 300/len(keys)))...)
			got := f.stats()
			require.Equal(t, want, Stats{Counts: got.Counts, Unexamined: got.Unexamined})
		})
	}
}

func TestRecordsBehindAnOpenTransactionAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.IsolationLevel, "read_committed")
		f.produce(plain(2)...)
		f.store(f.build(7, plain(1)))
		f.produce(plain(500)...)
		f.set(func() { f.undecided = 501 })
		require.Equal(t, Counts{Ready: 2, Blocked: 501}, f.stats().Counts)
		require.EqualValues(t, 501, f.stats().BehindTransaction)
	})
}

func TestResetCountsTheUnreadRecordsThatCompactionHasRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.Ordering, "key")
		f.configureTopic(fsm.ConfigCleanupPolicy, "compact")
		f.produce(keyed("ab")...)
		f.settle(f.receive("0-1"), Accept, 1)
		f.produce(keyed("cdeded")...)
		f.compact(3, 4, 5)
		for offset, want := range map[int64]int64{0: 0, 2: 1, 5: 4, 8: 7} {
			s, err := f.leader.Stats(t.Context(), f.key, offset)
			require.NoError(t, err)
			require.Equal(t, want, s.Drops.Skipped, "offset %d", offset)
		}
	})
}
