package share

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestAcquireModesAndByteLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for range 4 {
			f.produce(plain(50)...)
		}
		require.Len(t, f.expect(f.request("a", 60), "0-59").Batches, 2)
		req := f.request("a", 1)
		req.WholeBatches = true
		require.Len(t, f.expect(req, "60-99").Batches, 1)
		req.MaxRecords, req.MaxBytes = 100, 1
		f.expect(req, "100-149")
		require.Equal(t, Counts{Ready: 50, Locked: 150}, f.stats().Counts)
		require.Equal(t, 150, f.metric("deliveries_total"))
	})
}

func TestSingleRecordFetchReadsOneBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for range 20 {
			f.produce(plain(10)...)
		}
		for i := range 100 {
			f.expect(f.request("a", 1), strconv.Itoa(i))
		}
		require.Equal(t, 100, f.reads)
		require.Equal(t, 100*len(f.batches[0]), f.readBytes)
	})
}

func TestLocksAreSharedFairly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.MaxLocks, "100")
		f.produce(plain(500)...)
		f.expect(f.request("b", 0), "")
		req := f.request("a", 500)
		req.WholeBatches = true
		f.expect(req, "0-49")
		f.receive("50-74")
		f.expect(f.request("b", 500), "75-99")
		f.expect(req, "")
		require.NoError(t, f.acknowledge(ack(1, 49, Accept)))
		f.expect(req, "100-148")
	})
}

func TestAcknowledgementAndNextLockShareAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.Ordering, "key", groupconfig.MaxLocks, "100")
		f.produce(keyed("aa" + strings.Repeat("-", 200))...)
		first := f.expect(f.request("a", 500), "0 2-100")
		synctest.Wait()
		before := get(f.world, &f.entries)
		p := f.beginSettle(first, Accept, 0)
		synctest.Wait()
		f.receive("1")
		require.NoError(t, p.Wait(t.Context()))
		require.Equal(t, before+1, get(f.world, &f.entries))
	})
}

func TestLockFailsWithTheAcknowledgementThatAllowedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.Ordering, "key")
		f.produce(keyed("aa")...)
		first := f.receive("0")
		synctest.Wait()
		f.set(func() { f.stepErr = errDeposed })
		p, retry := f.beginSettle(first, Accept), f.beginSettle(first, Accept)
		_, err := f.try(f.request("", 1))
		require.ErrorIs(t, err, errStaleStep)
		require.ErrorIs(t, p.Wait(t.Context()), errDeposed)
		require.ErrorIs(t, retry.Wait(t.Context()), errDeposed, "the record must not be reported as settled")
		f.pass(reloadPause)
		f.receive("")
		f.settle(first, Accept)
		f.receive("1")
	})
}

func TestUnsentRecordsAreRefunded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.BackoffMs, "1000", groupconfig.DeliveryLimit, "1")
		f.produce(plain(3)...)
		f.set(func() { f.stalled = true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		a, err := f.leader.BeginAcquire(ctx, f.request("", 3))
		require.NoError(t, err)
		_, err = a.Wait(ctx)
		require.ErrorIs(t, err, errUnknownOutcome)
		f.set(func() { f.stalled = false })
		f.leader.Refund(f.key, f.receive("0-2").LockID, 2, 0)
		f.receive("0 2")
	})
}

func TestLateDeliveriesAreSmaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeadLetterEnable, "false")
		f.produce(plain(40)...)
		for _, want := range []string{"0-39", "0-39x2", "0-39x3"} {
			f.receive(want)
			f.pass(time.Minute)
		}
		f.produce(plain(5)...)
		f.expect(f.request("a", 100), "0-19x4")
		f.receive("20-39x4")
		require.NoError(t, f.acknowledge(ack(0, 1, Release))) // With Kafka's defaults, a member's release counts like a crash.
		req := f.request("", 10)
		req.Accompanied = true
		f.expect(req, "")
		f.settle(f.receive("0x5"), Release)
		f.receive("1x5")
		f.receive("40-44")
		require.Equal(t, 1, f.metric("dropped_records_total failed"))
	})
}

func TestKeyKeepsItsOrderThroughRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.Ordering, "key", groupconfig.BackoffMs, "1000")
		f.produce(keyed("aba--b")...)
		got := f.receive("0-1 3-4")
		f.settle(got, Release, 0)
		f.settle(got, Accept, 1, 3)
		f.receive("5")
		list, err := f.leader.Unsettled(t.Context(), f.key, 0, AnyState, 3)
		require.NoError(t, err)
		nowMs := time.Now().UnixMilli()
		require.Equal(t, []Unsettled{{0, Delayed, 1, "", nowMs + 1000}, {2, Blocked, 0, "", 0}, {4, Locked, 1, "", nowMs + 30_000}}, list)
		f.elect()
		f.pass(time.Second)
		f.settle(f.receive("0x2"), Reject)
		synctest.Wait()
		f.receive("2")
	})
}

func TestBackoffDoubles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.BackoffMs, "1000", groupconfig.BackoffMaxMs, "3000")
		f.produce(plain(1)...)
		got := f.receive("0")
		for i, wait := range []time.Duration{time.Second, 2 * time.Second, 3 * time.Second} {
			f.settle(got, Release)
			f.pass(wait - time.Millisecond)
			f.receive("")
			f.pass(time.Millisecond)
			got = f.receive(fmt.Sprint("0x", i+2))
		}
		require.NoError(t, f.leader.BeginSettle(f.key, []Settlement{{got.Generation, got.LockID, 0, Release, new(int64(math.MaxInt64))}}).Wait(t.Context()))
		f.pass(time.Minute)
		require.Equal(t, Counts{Delayed: 1}, f.stats().Counts)
	})
}

func TestJobWithoutADelayIsNoDeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true", groupconfig.DeadLetterTopic, "dead")
		f.produce(deliverAt("1"), deliverAt("-1"), deliverAt(""), deliverAt("86400000"), deliverAt("1999-01-01T00:00:00"))
		f.receive("0-4")
		require.Zero(t, f.metric("malformed_due_times_total"))
	})
}

func TestDueTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true")
		f.produce(delayed(time.Minute), deliverAt("soon"), deliverAt("-1"), delayed(-time.Hour), deliverAt("9223372036854775807"))
		f.settle(f.receive("2-3"), Accept)
		require.Equal(t, 2, f.metric("malformed_due_times_total"))
		f.pass(time.Minute - time.Millisecond)
		f.receive("")
		f.pass(time.Millisecond)
		f.receive("0")
	})
}

func TestCommittedQueueSkipsMarkersAndAbortedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.IsolationLevel, "read_committed")
		f.store(f.build(7, plain(2)))
		f.produce(plain(1)...)
		f.store(record.NewMarker(7, 0, false, 1))
		f.store(f.build(7, plain(2)))
		f.set(func() { f.undecided, f.aborted = 2, []record.AbortedRange{{ProducerID: 7, Last: 3}} })
		f.settle(f.receive("2"), Accept)
		f.store(record.NewMarker(7, 0, true, 1))
		f.set(func() { f.undecided = 0 })
		f.settle(f.receive("4-5"), Accept)
		require.Equal(t, Requeued{Requeued: 3, Unknown: 2}, f.requeue(0, 2, 3, -1, 7))
		f.receive("2")
		require.Equal(t, Counts{Locked: 1}, f.stats().Counts)
	})
}

func TestCompactedRecordsAreDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.Ordering, "key")
		f.produce(keyed("aa")...)
		f.produce(keyed("bab")...)
		f.settle(f.receive("0 2"), Release)
		f.produce(keyed("cdcd")...)
		f.compact(0, 1, 2, 6, 8)
		f.receive("3-5")
		require.Equal(t, Counts{Locked: 3, Blocked: 1}, f.stats().Counts)
		require.Equal(t, 3, f.metric("dropped_records_total compaction"))
	})
}

func TestUnreadableRecordUsesNoDeliveryAndHoldsUpNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(1)...)
		f.settle(f.receive("0"), Release)
		f.produce(plain(1)...)
		f.set(func() { f.unreadableBelow = 1 })
		_, err := f.try(f.request("", 5))
		require.ErrorIs(t, err, errOutage)
		f.receive("1")
		f.set(func() { f.unreadableBelow = 0 })
		f.produce(plain(1)...)
		f.pass(minRetryPause)
		f.receive("0x2 2")
	})
}

func TestUndecodableBatchIsDeliveredWithoutOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.Ordering, "key")
		b := f.build(-1, keyed("abc"))
		b[len(b)-1] = 0x7f // the last record's header count
		f.store(b)
		f.produce(keyed("d")...)
		f.receive("0-3")
	})
}

func TestAdmissionPausesAtThePartitionLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 1000
		f := newFixture(t, groupconfig.Ordering, "key", groupconfig.MaxUnsettled, "1000")
		f.produce(keyed(strings.Repeat("a", limit) + "bcd")...)
		got := f.receive("0")
		require.Equal(t, Counts{Locked: 1, Blocked: limit + 2}, f.stats().Counts)
		synctest.Wait()
		require.Equal(t, 1, f.metric("full_partitions"))
		f.settle(got, Accept)
		require.Zero(t, f.metric("full_partitions"))
		f.receive("1 1000")
		_, err := f.leader.Requeue(t.Context(), f.key, []int64{0}, nil)
		require.Equal(t, reason.QueueFull, reason.Of(err).Reason)
		f.change(&metav1.ChangeShareGroup{SetConfig: map[string]string{groupconfig.MaxUnsettled: "2000"}})
		f.receive("1001-1002")
	})
}

func TestFullShardStillAdmitsSomeRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.set(func() { f.registry.unsettled = maxShardUnsettled })
		f.produce(plain(300)...)
		f.settle(f.receive("0-99"), Accept)
		f.receive("100-199")
	})
}

func TestWatchersAreWokenInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true")
		ready := make([]chan struct{}, 3)
		for i := range ready {
			ready[i] = make(chan struct{}, 1)
			t.Cleanup(f.leader.Watch([]Key{f.key}, ready[i]))
		}
		woken := func(after time.Duration) (all []int) {
			f.pass(after)
			for i, ch := range ready {
				if len(ch) > 0 {
					<-ch
					all = append(all, i)
				}
			}
			return all
		}
		require.Empty(t, woken(time.Minute))
		f.produce(record.Record{}, record.Record{}, delayed(300*time.Millisecond))
		require.Equal(t, []int{0}, woken(0))
		require.Equal(t, []int{1}, woken(watcherGrace), "the first watcher has not fetched")
		got := f.receive("0-1")
		require.Empty(t, woken(299*time.Millisecond-watcherGrace))
		require.Equal(t, []int{2}, woken(time.Millisecond))
		f.receive("2")
		f.settle(got, Release)
		require.Equal(t, []int{0}, woken(0))
		f.expect(f.request("", 1), "0x2")
		require.Equal(t, []int{1}, woken(0), "a record is left")
		f.resign()
		require.Equal(t, []int{0, 1, 2}, woken(0))
	})
}

func TestResponseOmitsPickedRecordsThatWereNotLocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(2)...)
		f.produce(plain(2)...)
		f.set(func() { f.beforeRead = f.trim }) // Retention deletes the first batch while the plan reads the second.
		f.receive("2-3")
	})
}

func TestFailedAdmissionIsNotRepeatedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true")
		f.produce(delayed(time.Hour))
		f.set(func() { f.stepErr = errDeposed })
		_, _ = f.try(f.request("", 1)) // It may or may not see the failure.
		synctest.Wait()
		_, err := f.try(f.request("", 1))
		require.ErrorIs(t, err, errNotReady)
		f.pass(reloadPause)
		f.receive("")
		require.Equal(t, Counts{Delayed: 1}, f.stats().Counts)
	})
}
