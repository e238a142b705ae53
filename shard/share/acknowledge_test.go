package share

import (
	"fmt"
	"math"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestAcknowledgementsSucceedOrFailTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeadLetterEnable, "false")
		f.produce(plain(10)...)
		f.expect(f.request("a", 2), "0-1")
		f.expect(f.request("a", 3), "2-4")
		f.expect(f.request("b", 5), "5-9")
		for _, bad := range []Acknowledgement{ack(0, 1, Accept), ack(3, 2, Accept), ack(1, 3, Accept, Accept), ack(1, 1), ack(1, 1, 5), ack(1, math.MaxInt64, Accept)} {
			require.Equal(t, reason.InvalidField, reason.Of(f.acknowledge(ack(0, 0, Accept), bad)).Reason, bad)
		}
		require.ErrorIs(t, f.acknowledge(ack(0, 5, Accept)), ErrLockLost)
		require.Equal(t, Counts{Locked: 10}, f.stats().Counts)
		require.NoError(t, f.acknowledge(ack(0, 4, Gap, Accept, Release, Reject, Renew)))
		require.Equal(t, Counts{Ready: 1, Locked: 6}, f.stats().Counts)
		require.ErrorIs(t, f.acknowledge(ack(3, 3, Accept)), ErrLockLost)
		require.NoError(t, f.acknowledge(ack(0, 1, Release), ack(4, 4, Accept)))
		f.receive("2x2")
		require.Equal(t, []int{3, 1, 1}, []int{f.metric("outcomes_total accepted"), f.metric("outcomes_total released"), f.metric("outcomes_total rejected")})
	})
}

func TestEachSettlementHasItsOwnResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.RenewEnable, "false")
		f.produce(plain(3)...)
		old := f.receive("0-2")
		f.settle(old, Accept, 0)
		f.settle(old, Release, 1)
		again := f.receive("1x2")
		p := f.beginSettle(old, Accept, 2, 1, 0, 2, 3)
		require.NoError(t, p.Wait(t.Context()))
		require.Equal(t, []error{nil, ErrLockLost, ErrAlreadySettled, ErrAlreadySettled, ErrLockLost}, p.Results)
		require.Equal(t, reason.InvalidField, reason.Of(f.trySettle(again, Renew)).Reason)
		f.reset(3)
		require.ErrorIs(t, f.trySettle(again, Accept), ErrLockLost)
	})
}

func TestRenewalCoversOneRecordAndNeedsTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(3)...)
		got := f.receive("0-2")
		f.pass(20 * time.Second)
		f.settle(got, Renew, 0)
		f.settle(got, Release, 2)
		f.receive("2x2")
		f.set(func() { f.leaseErr = errDeposed })
		require.ErrorIs(t, f.trySettle(got, Renew, 1), errDeposed)
		f.pass(11 * time.Second)
		f.set(func() { f.leaseErr = nil })
		f.pass(time.Second)
		require.ErrorIs(t, f.trySettle(got, Renew, 1), ErrLockLost)
		f.pass(18*time.Second - 1)
		f.receive("1x2")
		f.pass(1)
		f.receive("0x2 2x3")
		require.Equal(t, 3, f.metric("outcomes_total expired"))
	})
}

func TestNewLeaderRefundsSessionsAndKeepsNativeLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(3)...)
		f.expect(f.request("a", 1), "0")
		got := f.receive("1-2")
		f.pass(20 * time.Second)
		f.elect()
		f.settle(f.receive("0"), Accept)
		f.pass(30 * time.Second) // The old leader may have renewed the lock for as long as its lease lasted.
		f.settle(got, Accept, 1)
		f.pass(time.Second)
		f.receive("2x2")
	})
}

func TestEndOfSessionReleasesItsRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(3)...)
		for i, why := range []Departure{Forgotten, Closed, Lost} {
			f.expect(f.request(fmt.Sprint(why), 1), strconv.Itoa(i))
		}
		for _, why := range []Departure{Forgotten, Closed, Lost} {
			require.NoError(t, f.leader.Detach(f.key, fmt.Sprint(why), why).Wait(t.Context()))
		}
		f.receive("1-2x2")
	})
}

func TestOrderedLocksOfLostSessionExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.Ordering, "key")
		f.produce(keyed("a")...)
		f.expect(f.request("a", 1), "0")
		f.leader.Detach(f.key, "a", Lost)
		f.elect()
		f.receive("")
		f.pass(31 * time.Second)
		f.receive("0x2")
	})
}

func TestReceiptIsInvalidAfterRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(1)...)
		old := f.receive("0")
		f.resign()
		f.pass(time.Second)
		f.set(func() { f.registry = NewRegistry() })
		f.elect()
		f.receive("0")
		require.ErrorIs(t, f.trySettle(old, Accept), ErrLockLost)
	})
}

func TestRecordThatWaitsForItsAutomaticLetterIsSettledForAKafkaMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.set(func() { f.letterErr = errOutage })
		f.produce(plain(2)...)
		f.expect(f.request("m", 2), "0-1")
		acknowledge := func(last int64, action Action) error {
			return f.leader.BeginAcknowledge(f.key, "m", []Acknowledgement{{Last: last, Actions: []Action{action}}}).Wait(t.Context())
		}
		require.NoError(t, acknowledge(0, Reject))
		require.NoError(t, acknowledge(1, Accept), "Kafka ignores the offsets below its start offset")
		require.Equal(t, Counts{Dead: 1}, f.stats().Counts)
	})
}
