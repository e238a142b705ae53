package kafka

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/shard/share"
)

// exactly makes a fetch ask for n records, without waiting.
func exactly(n int32) shareOption {
	return func(r *kmsg.ShareFetchRequest) { r.MaxRecords, r.ShareAcquireMode, r.MaxWaitMillis = n, recordLimit, 0 }
}

// commitEach fetches and accepts five records one by one, and pauses before each fetch.
func (c *shareClient) commitEach(first int64, pause time.Duration) {
	for offset := first; offset < first+5; offset++ {
		advance(c.f.t, pause)
		require.Equal(c.f.t, fmt.Sprintf("%d-%[1]d#1", offset), c.acquire(exactly(1)))
		require.Zero(c.f.t, c.accept(offset).Topics[0].Partitions[0].ErrorCode)
	}
}

func TestPromptMemberLocksAheadWithAFullDuration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, map[string]string{groupconfig.LockDurationMs: "1000"})
		f.store(make([]string, 7)...)
		a, b := f.client("a"), f.client("b")
		a.commitEach(0, 0)
		require.Equal(t, "6-6#1", b.acquire(exactly(1)), "offset 5 is locked ahead")
		b.accept(6)
		advance(t, 40*time.Millisecond)
		require.Equal(t, "5-5#1", a.acquire(exactly(1)))
		advance(t, 990*time.Millisecond)
		require.Empty(t, b.acquire(exactly(1)))
		advance(t, 20*time.Millisecond)
		require.Equal(t, "5-5#2", b.acquire(exactly(1)))
	})
}

func TestSlowMemberDoesNotLockAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store(make([]string, 7)...)
		f.client("a").commitEach(0, 60*time.Millisecond)
		require.Equal(t, "5-5#1", f.client("b").acquire(exactly(1)))
	})
}

func TestRecordsLockedAheadAreRefunded(t *testing.T) {
	for name, deviate := range map[string]func(*shareClient){
		"pause":           func(c *shareClient) { advance(c.f.t, 60*time.Millisecond) },
		"close":           func(c *shareClient) { c.fetch(atEpoch(closingEpoch)) },
		"disconnect":      (*shareClient).disconnect,
		"acknowledgement": func(c *shareClient) { c.accept(0) },
		"other partition": func(c *shareClient) { c.fetch(atEpoch(openingEpoch), listing(1, 1), exactly(1)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newShareFixture(t, nil)
				f.store(make([]string, 200)...)
				b := f.client("b")
				for first := int64(0); first < 140; first += 7 { // more sessions than may lock ahead at once
					a := f.client(fmt.Sprint(first))
					a.commitEach(first, 0)
					require.Equal(t, fmt.Sprintf("%d-%[1]d#1", first+6), b.acquire(exactly(1)))
					deviate(a)
					require.Equal(t, fmt.Sprintf("%d-%[1]d#1", first+5), b.acquire(exactly(1)))
				}
			})
		})
	}
}

func TestFetchWithOtherLimitsReplacesTheRecordsLockedAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store(make([]string, 9)...)
		a := f.client("a")
		a.commitEach(0, 0)
		require.Equal(t, "5-7#1", a.acquire(exactly(3)))
	})
}

func TestNothingIsLockedAheadIfAFailedRefundWouldDoHarm(t *testing.T) {
	for _, config := range []map[string]string{{groupconfig.Ordering: "key"}, {groupconfig.DeliveryLimit: "1"}} {
		synctest.Test(t, func(t *testing.T) {
			f := newShareFixture(t, config)
			f.store(make([]string, 7)...)
			f.client("a").commitEach(0, 0)
			require.Equal(t, "5-5#1", f.client("b").acquire(exactly(1)), config)
		})
	}
}

func TestReleasedRecordIsNotLockedAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store(make([]string, 9)...)
		a := f.client("a")
		a.commitEach(0, 0)
		require.Equal(t, "5-5#1", a.acquire(exactly(1)))
		require.Empty(t, a.acquire(withoutRecords, acking(5, 5, share.Release)))
		require.Equal(t, codeInvalidRecordState, a.accept(5).Topics[0].Partitions[0].ErrorCode)
		require.Equal(t, "5-5#2", a.acquire(exactly(1)))
	})
}
