package share

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// loseShard leaves only what the metadata has saved, as a recovery does.
func (f *fixture) loseShard() {
	f.pass(10 * time.Second)
	f.resign()
	f.set(func() { f.registry = NewRegistry() })
	f.elect()
}

// newScheduler returns a queue whose records 0, 201 and 402 are delayed by a day, and whose 400 others are accepted.
func newScheduler(t *testing.T, level uint32) *fixture {
	t.Helper()
	f := newFixtureAt(t, level, groupconfig.DelayEnable, "true")
	for range 2 {
		f.produce(delayed(24 * time.Hour))
		f.produce(plain(200)...)
	}
	f.produce(delayed(24 * time.Hour))
	f.settle(f.receive("1-200 202-401"), Accept)
	return f
}

func TestRecoveryRepeatsNothingThatWasSavedAsSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newScheduler(t, fsm.FeatureLevel)
		f.loseShard()
		f.loseShard() // The first one has saved again before it had read everything.
		require.Equal(t, Counts{Delayed: 3}, f.stats().Counts)
		f.produce(plain(1)...)
		f.settle(f.receive("403"), Accept)
		f.pass(24 * time.Hour)
		f.settle(f.receive("0 201 402"), Accept)
		f.pass(10 * time.Second)
		require.Equal(t, offsetset.Below(404), f.saved().Settled())
		require.Zero(t, f.stats().Drops)
	})
}

func TestProgressIsEncodedOnceUntilItChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newScheduler(t, fsm.FeatureLevel)
		encoded := func() (data []byte) {
			require.NoError(t, f.leader.with(f.key, func(q *queue) error {
				data = new(q.progressLocked()).proto().GetSettled()
				return nil
			}))
			return data
		}
		first := encoded()
		f.pass(time.Minute)
		require.Equal(t, string(first), f.saved().EncodedSettled())
		require.Same(t, &first[0], &encoded()[0])

		f.produce(plain(1)...)
		f.settle(f.receive("403"), Accept)
		f.pass(time.Minute)
		require.EqualValues(t, 404, f.saved().Settled().Skip(403))
	})
}

func TestOnlyTheStartOffsetIsSavedBeforeTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newScheduler(t, fsm.FeatureLevelQueues)
		f.trim(1)
		f.pass(10 * time.Second)
		require.Equal(t, &fsm.ShareStart{Generation: 1, Offset: 201}, f.saved())
		f.Read(func(r *Registry) { require.Nil(t, r.Items(nil)[0].GetSharePartition().GetDrops()) })
	})
}

func TestRedriveRevivesAnInheritedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.BackoffMs, "1")
		f.configureTopic(fsm.ConfigRetentionMs, "1000")
		f.produce(plain(6)...)
		f.settle(f.receive("0-5"), Accept, 1, 2, 3, 5)
		f.loseShard()
		stale := f.View()
		require.Equal(t, Counts{Ready: 2}, f.stats().Counts)
		f.requeue(2)
		f.resign()
		f.produce(plain(1)...) // It makes a save due.
		f.set(func() { f.staleView, f.barrierErr = stale, errOutage })
		f.elect()
		f.pass(time.Minute)
		f.set(func() { f.barrierErr = nil })
		require.NoError(t, f.Barrier(t.Context()))
		require.EqualValues(t, 2, f.saved().Settled().Skip(2), "a save from the stale view would settle the record again")
		f.receive("0 2 4 6")
	})
}

func TestInheritedRecordsDoNotCountAsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(6)...)
		f.settle(f.receive("0-5"), Accept, 1, 2, 3)
		f.loseShard()
		f.trim(5)
		f.receive("5")
		require.EqualValues(t, 2, f.stats().Drops.Total())
	})
}

func TestRecordIsNotSavedAsSettledBeforeItsLetterIsUploaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeadLetterTopic, "dead")
		f.set(func() { f.uploadErr = errOutage })
		f.produce(plain(2)...)
		f.settle(f.receive("0-1"), Reject, 1)
		f.loseShard()
		f.receive("0-1")
	})
}

func TestDropsOutlastElectionsAndResets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeadLetterEnable, "false")
		f.configureTopic(fsm.ConfigCleanupPolicy, "compact")
		f.produce(plain(4)...)
		f.produce(plain(4)...)
		f.produce(plain(4)...)
		f.trim(2)
		f.compact(2, 4, 5, 6, 7, 11)
		f.settle(f.receive("3 8-10"), Reject, 3)
		want := fsm.ShareDrops{Failed: 1, Deleted: 2, Compacted: 6, LastMs: time.Now().UnixMilli()}
		f.elect()
		require.Equal(t, want, f.stats().Drops)
		f.pass(10 * time.Second)
		require.Equal(t, want, f.saved().Drops)

		want.Skipped = 3
		f.change(&metav1.ChangeShareGroup{Restart: []*metav1.ShareOffset{{PartitionId: f.key.PartitionID, Offset: 12, Drops: want.Proto()}}})
		f.produce(plain(1)...)
		f.settle(f.receive("12"), Reject)
		want.Failed, want.LastMs = 2, time.Now().UnixMilli()
		require.Equal(t, want, f.stats().Drops)
		require.Equal(t, 3, f.metric("dropped_records_total reset"))
		require.Equal(t, 6, f.metric("dropped_records_total compaction"))
	})
}

func TestDeletionOfTheTopicDropsItsUnsettledRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(5)...)
		f.settle(f.expect(f.request("", 2), "0-1"), Accept, 0)
		f.propose(&metav1.DeleteTopic{Name: "jobs", Uuid: []byte{15: 1}, TimeMs: 1})
		f.pass(5 * time.Second)
		require.Equal(t, 4, f.metric("dropped_records_total retention"))
	})
}

func TestLetterWithoutItsRecordCountsAsADrop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeadLetterTopic, "dead")
		f.produce(plain(2)...)
		got := f.receive("0-1")
		f.set(func() { f.lostBelow = 1 })
		f.settle(got, Reject)
		synctest.Wait()
		require.Zero(t, f.stats().Lag())
		require.EqualValues(t, 1, f.stats().Drops.Deleted)
	})
}

func TestRecordsThatASubscriptionSkipsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(3)...)
		f.change(&metav1.ChangeShareGroup{Delete: true})
		f.pass(2 * time.Second)
		drops := &metav1.ShareDrops{Skipped: 3, LastMs: time.Now().UnixMilli()}
		f.change(&metav1.ChangeShareGroup{Subscribe: []*metav1.ShareOffset{{PartitionId: f.key.PartitionID, Offset: 3, Drops: drops}}})
		f.pass(time.Minute)
		f.elect()
		f.pass(time.Minute)
		require.Equal(t, 3, f.metric("dropped_records_total reset"))
	})
}
