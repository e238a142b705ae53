package share

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestDeadRecordsWaitForTheirLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeadLetterTopic, "dead", groupconfig.DeliveryLimit, "1", groupconfig.Ordering, "key")
		f.set(func() { f.letterErr = errOutage })
		f.produce(keyed("aba")...)
		f.settle(f.receive("0-1"), Reject, 0)
		f.pass(time.Minute)
		require.Equal(t, Counts{Dead: 2, Blocked: 1}, f.stats().Counts)
		require.Equal(t, "outage", f.stats().DeadLetterError)
		require.Greater(t, f.metric("dead_letter_errors_total"), 10)
		f.elect()
		f.set(func() { f.letterErr = nil })
		f.pass(time.Second)
		require.Equal(t, []Letter{{0, 1, Rejected, false}, {1, 1, Exhausted, false}}, get(f.world, &f.letters))
		require.Equal(t, 2, f.metric("dead_letters_total"))
		require.Empty(t, f.stats().DeadLetterError)

		f.set(func() { f.letterErr = errOutage })
		f.settle(f.receive("2"), Reject)
		f.change(&metav1.ChangeShareGroup{
			UnsetConfig: []string{groupconfig.DeadLetterTopic}, SetConfig: map[string]string{groupconfig.DeadLetterEnable: "false"},
		})
		f.pass(time.Second)
		require.Zero(t, f.stats().Lag())
		require.Equal(t, 1, f.metric("dropped_records_total failed"))
	})
}

func TestRedriveOvertakesTheDiscard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeadLetterTopic, "dead")
		resume := make(chan struct{})
		f.set(func() { f.afterLetters = func() { <-resume } })
		f.produce(plain(2)...)
		f.settle(f.receive("0-1"), Reject)
		synctest.Wait()
		f.requeue(0, 1)
		f.settle(f.expect(f.request("", 1), "0"), Reject)
		close(resume)
		synctest.Wait()
		require.Equal(t, []Letter{{0, 1, Rejected, false}, {1, 1, Rejected, false}, {0, 1, Rejected, false}}, get(f.world, &f.letters))
		f.receive("1")
		require.Equal(t, 2, f.metric("requeued_records_total"))
	})
}

func TestFailedSaveRequeuesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(1)...)
		f.settle(f.receive("0"), Accept)
		f.pass(10 * time.Second)
		f.set(func() { f.proposeErr = errNotReady })
		_, err := f.leader.Requeue(t.Context(), f.key, []int64{0}, nil)
		require.Error(t, err)
		f.receive("")
		f.set(func() { f.proposeErr = nil })
		f.requeue(0)
		f.receive("0")
	})
}

func TestSavedOffsetWaitsForTheUploadOfLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeadLetterTopic, "dead")
		f.set(func() { f.uploadErr = errOutage })
		f.produce(plain(2)...)
		got := f.receive("0-1")
		f.settle(got, Accept, 0)
		f.pass(10 * time.Second)
		require.Equal(t, int64(1), f.savedOffset())
		f.settle(got, Reject, 1)
		f.pass(10 * time.Second)
		f.elect()
		f.pass(10 * time.Second)
		require.Equal(t, int64(1), f.savedOffset())
		f.set(func() { f.uploadErr = nil })
		f.pass(10 * time.Second)
		require.Equal(t, int64(2), f.savedOffset())
		f.requeue(1)
		require.Equal(t, int64(1), f.savedOffset())

		view, entries := f.View(), get(f.world, &f.entries)
		f.pass(time.Minute)
		require.Equal(t, view.Index(), f.View().Index(), "an idle queue writes nothing")
		require.Equal(t, entries, get(f.world, &f.entries))
	})
}

func TestMetricsOfQueueWithoutConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		require.Zero(t, f.metric("dropped_records_total retention"))
		for range 2 {
			f.produce(plain(10)...)
			f.pass(time.Minute)
		}
		require.Equal(t, 20, f.metric("records ready"))
		require.Equal(t, 120, f.metric("oldest_due_age_seconds"))
		require.Equal(t, 1, get(f.world, &f.reads))
		require.False(t, f.hasState())
		f.trim(12)
		f.pass(2 * time.Second)
		f.elect()
		f.pass(2 * time.Second)
		require.Equal(t, 8, f.metric("records ready"))
		require.Equal(t, 64, f.metric("oldest_due_age_seconds"))
		require.Equal(t, 12, f.metric("dropped_records_total retention"))
	})
}

func TestLettersCountAsWaitingUntilARedriveAcceptsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		queue := f.key.Group
		f.key.Group = RedriveGroup(queue)
		f.propose(&metav1.ChangeShareGroup{Group: f.key.Group, Id: 99, Subscribe: []*metav1.ShareOffset{{PartitionId: f.key.PartitionID}}})
		letterOf := func(name string) record.Record {
			return record.Record{Headers: []record.Header{{Key: deadletter.HeaderQueue, Value: []byte(name)}}}
		}
		f.produce(letterOf("other"), letterOf(queue), letterOf(queue))
		f.pass(5 * time.Second)
		require.Equal(t, 2, f.metric("waiting_letters"))
		f.settle(f.receive("1-2"), Accept)
		require.Zero(t, f.metric("waiting_letters"))
	})
}

func TestDelayedRecordsHaveNoAgeWithoutConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true")
		f.produce(delayed(time.Minute))
		f.produce(delayed(time.Hour))
		f.pass(30 * time.Second)
		require.Equal(t, 2, f.metric("records delayed"))
		require.Zero(t, f.metric("oldest_due_age_seconds"))
		f.pass(40 * time.Second)
		require.Equal(t, 10, f.metric("oldest_due_age_seconds"))
	})
}

func TestRetentionLeavesLockedRecordsToTheirHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.Ordering, "key")
		f.produce(keyed("aaba")...)
		got := f.expect(f.request("", 1), "0")
		f.trim(3)
		f.receive("")
		f.settle(got, Accept)
		f.receive("3")
		require.Equal(t, 2, f.metric("dropped_records_total retention"))
		require.Equal(t, Requeued{Deleted: 1}, f.requeue(2))
	})
}

func TestStaleViewDoesNotSweepNewGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		old := f.View()
		f.produce(plain(2)...)
		f.receive("0-1")
		f.reset(1)
		got := f.receive("1")
		f.resign()
		f.set(func() { f.staleView, f.barrierErr = old, errOutage })
		f.elect()
		f.pass(10 * time.Second)
		require.ErrorIs(t, f.trySettle(got, Accept), errNotReady)
		f.set(func() { f.barrierErr = nil })
		require.NoError(t, f.leader.AwaitGeneration(t.Context(), got.Generation))
		f.settle(got, Accept)
	})
}

func TestStaleViewDoesNotRecreateDeletedQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		old := f.View()
		f.produce(plain(1)...)
		f.settle(f.receive("0"), Accept)
		f.change(&metav1.ChangeShareGroup{Delete: true})
		f.pass(2 * time.Second)
		require.False(t, f.hasState())
		require.Empty(t, f.leader.term.Load().all())
		require.Equal(t, -1, f.metric("deliveries_total"))
		f.resign()
		f.set(func() { f.staleView = old })
		f.elect()
		_, err := f.try(f.request("", 1))
		if errors.Is(err, errNotReady) { // The request has raced with the start of the new leader, so a client would retry.
			synctest.Wait()
			_, err = f.try(f.request("", 1))
		}
		require.ErrorIs(t, err, ErrNotSubscribed)
		require.False(t, f.hasState())
	})
}

func TestStaleViewDropsNoDeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeadLetterEnable, "false")
		old := f.View()
		f.change(&metav1.ChangeShareGroup{SetConfig: map[string]string{groupconfig.DeadLetterTopic: "dead"}})
		f.produce(plain(1)...)
		got := f.receive("0")
		f.resign()
		f.set(func() { f.staleView = old })
		f.elect()
		f.settle(got, Reject)
		synctest.Wait()
		require.Len(t, get(f.world, &f.letters), 1)
	})
}

func TestRecordsThatRecoveryLostAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.set(func() { f.end, f.lostBelow = 5, 5 })
		f.produce(plain(1)...)
		f.receive("5")
		require.Equal(t, 5, f.metric("dropped_records_total retention"))
		f.set(func() { f.end, f.lostBelow = 9, 9 })
		f.pass(2 * time.Second)
		require.Equal(t, 8, f.metric("dropped_records_total retention"))
	})
}
