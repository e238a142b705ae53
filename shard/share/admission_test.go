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

func TestUnusableDueTimesBecomeLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true", groupconfig.DeadLetterTopic, "dead")
		f.configureTopic(fsm.ConfigQueueRetentionMs, "1")
		f.produce(deliverAt("soon"), delayed(8*24*time.Hour), deliverAt(time.Now().Add(time.Hour).Format(time.RFC3339)))
		f.pass(2 * time.Second)
		require.Equal(t, []Letter{{0, 0, MalformedDueTime, false}, {1, 0, LateDueTime, false}}, get(f.world, &f.letters))
		require.Equal(t, fsm.ShareDrops{UnusableDueTimes: 2}, f.stats().Drops)
		f.requeue(0)
		f.settle(f.receive("0"), Accept)
		f.pass(time.Hour)
		f.receive("2")
	})
}

func TestUnusableDueTimeNeverRunsNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true")
		f.produce(deliverAt("2099-01-01T09:00:00"), deliverAt("2199-01-01T00:00:00Z"))
		f.pass(2 * time.Second)
		require.Equal(t, []Letter{{0, 0, MalformedDueTime, false}, {1, 0, LateDueTime, false}}, get(f.world, &f.letters))

		f.change(&metav1.ChangeShareGroup{SetConfig: map[string]string{groupconfig.DeadLetterEnable: "false"}})
		f.produce(deliverAt("soon"), deliverAt("2199-01-01T00:00:00Z"))
		f.pass(2 * time.Second)
		f.receive("")
		require.Equal(t, Counts{Delayed: 1}, f.stats().Counts)
		require.EqualValues(t, 1, f.stats().Drops.Failed)
	})
}

func TestDueTimeIsFoundBehindBatchesWithoutOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DelayEnable, "true")
		f.produce(plain(2)...)
		f.produce(record.Record{}, delayed(time.Hour))
		f.expect(f.request("", 1), "0")
		f.receive("1-2")
	})
}

func TestUnusableDueTimesAreReportedWithoutLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAt(t, fsm.FeatureLevelSafeDefaults-1, groupconfig.DelayEnable, "true")
		f.produce(deliverAt("soon"), deliverAt("99999999999999"))
		f.receive("0")
		require.Equal(t, Counts{Locked: 1, Delayed: 1}, f.stats().Counts)
		require.Equal(t, fsm.ShareDrops{UnusableDueTimes: 2}, f.stats().Drops)
	})
}

func TestRedrivenRecordsKeepTheOrderOfTheirKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.Ordering, "key", groupconfig.DeadLetterTopic, "dead")
		f.produce(keyed("aaaa")...)
		for _, offset := range []string{"0", "1"} {
			f.settle(f.receive(offset), Reject)
			synctest.Wait()
		}
		inFlight := f.receive("2")
		f.requeue(0, 1)
		f.elect()
		f.receive("")
		f.settle(inFlight, Release)
		for _, offset := range []string{"0", "1", "2x2", "3"} {
			f.settle(f.receive(offset), Accept)
		}
	})
}

func TestCrashAfterOrderlyReleasesEarnsOneIsolatedDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeliveryLimit, "3")
		f.produce(plain(2)...)
		f.settle(f.receive("0-1"), Release)
		f.settle(f.receive("0-1x2"), Release)
		f.receive("0-1x3")
		f.pass(time.Minute)
		f.receive("0x3")
		f.pass(time.Minute)
		f.settle(f.receive("1x3"), Accept)
		require.Zero(t, f.stats().Lag())
		require.Len(t, get(f.world, &f.letters), 1)
	})
}

func TestSecondDeliveryIsIsolatedIfItIsTheLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeliveryLimit, "2")
		f.produce(plain(4)...)
		f.receive("0-3")
		f.pass(time.Minute)
		f.receive("0x2")
	})
}

func TestRecordThatIsAloneKeepsTheExactLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeliveryLimit, "2")
		f.produce(plain(1)...)
		f.settle(f.receive("0"), Release)
		f.receive("0x2")
		f.pass(time.Minute)
		require.Len(t, get(f.world, &f.letters), 1)
	})
}
