package share

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/storage/record"
)

func (f *fixture) configureTopic(key, value string) {
	f.propose(&metav1.AlterTopic{Name: "jobs", SetConfig: map[string]string{key: value}})
}

// retainFrom waits for a save, and returns from where retention must keep the records, or -1.
func (f *fixture) retainFrom() int64 {
	if f.pass(10 * time.Second); !f.saved().Retains {
		return -1
	}
	return f.saved().RetainFrom
}

func TestRetentionKeepsDelayedRecordsThatNobodyHasRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true")
		f.configureTopic(fsm.ConfigRetentionMs, "60000")
		f.produce(record.Record{}, record.Record{}, delayed(time.Hour), record.Record{})
		require.EqualValues(t, 0, f.retainFrom(), "a worker may still release the new records")
		f.pass(time.Minute)
		require.EqualValues(t, 2, f.retainFrom(), "a backlog expires")
		f.pass(2 * time.Hour)
		f.elect()
		require.EqualValues(t, 2, f.retainFrom(), "the record is due, but no worker has come")
		got := f.receive("0-3")
		f.settle(got, Accept, 0, 1, 3)
		f.settle(got, Release, 2)
		require.EqualValues(t, 2, f.retainFrom())
		f.settle(f.receive("2x2"), Accept)
		require.EqualValues(t, 4, f.retainFrom())
	})
}

func TestRetentionKeepsADelayedRecordThatNeverReachedItsWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true")
		f.configureTopic(fsm.ConfigRetentionMs, "60000")
		f.produce(delayed(time.Hour))
		f.pass(2 * time.Hour)
		f.leader.Refund(f.key, f.receive("0").LockID)
		f.pass(time.Hour)
		require.EqualValues(t, 0, f.retainFrom())
		f.elect()
		require.EqualValues(t, 0, f.retainFrom())
		f.change(&metav1.ChangeShareGroup{UnsetConfig: []string{groupconfig.DelayEnable}})
		require.EqualValues(t, 0, f.retainFrom(), "disabling delays discards nothing")
		f.settle(f.receive("0"), Accept)
		require.EqualValues(t, -1, f.retainFrom())
	})
}

func TestRetentionWaitsForTheAutomaticLetterOfAPlainGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.set(func() { f.letterErr = errOutage })
		f.produce(plain(1)...)
		f.settle(f.receive("0"), Reject)
		require.EqualValues(t, 0, f.retainFrom())
		f.set(func() { f.letterErr = nil })
		f.pass(10 * time.Second)
		require.EqualValues(t, -1, f.retainFrom())
	})
}

func TestRetentionKeepsRecordsUntilTheirRetryOrLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.BackoffMs, "600000", groupconfig.DeadLetterTopic, "dead")
		f.configureTopic(fsm.ConfigRetentionMs, "1000")
		f.set(func() { f.letterErr = errOutage })
		f.produce(plain(4)...)
		got := f.expect(f.request("", 3), "0-2")
		f.settle(got, Accept, 0)
		f.settle(got, Reject, 1)
		f.settle(got, Release, 2)
		require.EqualValues(t, 1, f.retainFrom())
		f.set(func() { f.letterErr = nil })
		require.EqualValues(t, 2, f.retainFrom())
	})
}

func TestRetentionKeepsRecordsThatWaitedBehindTheirKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.BackoffMs, "600000", groupconfig.Ordering, "key")
		f.configureTopic(fsm.ConfigRetentionMs, "1000")
		f.produce(keyed("aa")...)
		f.settle(f.receive("0"), Release)
		f.pass(time.Hour)
		f.settle(f.receive("0x2"), Accept)
		require.EqualValues(t, 1, f.retainFrom())
	})
}

func TestRetentionWaitsForAPlainGroupOnlyAfterAnExplicitDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(2)...)
		got := f.receive("0-1")
		f.settle(got, Release, 0)
		require.EqualValues(t, -1, f.retainFrom())
		release := Settlement{Generation: got.Generation, LockID: got.LockID, Offset: 1, Action: Release, DelayMs: new(int64(60_000))}
		require.NoError(t, f.leader.BeginSettle(f.key, []Settlement{release}).Wait(t.Context()))
		f.pass(2 * time.Second)
		require.True(t, f.saved().Retains, "the save does not wait for its interval")
		f.pass(time.Minute)
		f.settle(f.receive("0-1x2"), Accept)
		require.EqualValues(t, -1, f.retainFrom())
	})
}

func TestRetentionKeepsRecordsBehindAnExplicitDelayUntilTheirKeyIsDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.Ordering, "key")
		f.produce(keyed("aa")...)
		got := f.receive("0")
		release := Settlement{Generation: got.Generation, LockID: got.LockID, Action: Release, DelayMs: new(int64(60_000))}
		require.NoError(t, f.leader.BeginSettle(f.key, []Settlement{release}).Wait(t.Context()))
		f.pass(time.Minute)
		f.settle(f.receive("0x2"), Accept)
		require.EqualValues(t, 1, f.retainFrom())
		f.settle(f.receive("1"), Accept)
		require.EqualValues(t, -1, f.retainFrom())
	})
}

func TestRetentionKeepsTheInheritedRecordsOfAQueueWithRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.BackoffMs, "600000")
		f.produce(plain(3)...)
		q, err := f.leader.queue(f.key)
		require.NoError(t, err)
		require.NoError(t, q.do(func() error {
			for inheritedEnd, want := range map[int64]int64{0: 3, 3: 0} {
				q.saved.InheritedEnd = inheritedEnd
				got, _ := q.retainFromLocked()
				require.Equal(t, want, got)
			}
			return nil
		}))
	})
}
