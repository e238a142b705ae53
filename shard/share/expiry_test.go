package share

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/storage/record"
)

// uploadAll adds the partition's first segment to the manifest.
func (f *fixture) uploadAll() {
	f.propose(&metav1.CommitSegments{Object: ulid.MustNewDefault(time.Now()).String(), ObjectBytes: 1, Segments: []*metav1.SegmentEntry{
		{PartitionId: f.key.PartitionID, EndOffset: get(f.world, &f.end), SizeBytes: 1},
	}})
}

// expire leaves the records readable, as they are until their segments are rewritten.
func (f *fixture) expire(offsets ...int64) {
	f.propose(&metav1.ExpireRecords{
		PartitionId: f.key.PartitionID, Offsets: setOf(offsets...).ranges().Encode(), ShareGeneration: f.View().ShareGeneration(),
	})
}

func TestExpiredRecordsCountAsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(4)...)
		f.produce(plain(4)...)
		f.uploadAll()
		got := f.expect(f.request("", 3), "0-2")
		f.settle(got, Accept, 0)
		f.settle(got, Release, 1)
		f.expire(0, 1, 2, 3, 5, 6)
		f.compact(0, 1, 2, 3, 5, 6)
		f.pass(10 * time.Second)
		require.EqualValues(t, 2, f.stats().Drops.Deleted, "admitted records need no worker to be counted")
		require.EqualValues(t, 2, f.stats().Ready)
		f.settle(got, Release, 2)
		f.settle(f.receive("4 7"), Accept)
		drops := f.stats().Drops
		require.Equal(t, fsm.ShareDrops{Deleted: 5, LastMs: drops.LastMs}, drops)
	})
}

func TestRequeueTreatsAnExpiredRecordAsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.BacklogRetain, "true")
		f.produce(plain(4)...)
		f.uploadAll()
		f.settle(f.receive("0-3"), Accept)
		f.pass(10 * time.Second)
		f.expire(1)
		require.Equal(t, Requeued{Deleted: 1, Requeued: 1}, f.requeue(1, 2))
		f.expire(2)
		require.Equal(t, Requeued{Requeued: 1}, f.requeue(0))
		f.pass(10 * time.Second)
		f.receive("0 2")
	})
}

func TestExpiryThatOvertakesARequeueRevivesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.produce(plain(2)...)
		f.uploadAll()
		f.settle(f.receive("0-1"), Accept)
		f.pass(10 * time.Second)
		before := f.View()
		f.expire(1)
		f.set(func() { f.staleView, f.proposeEndsStaleView = before, true })
		_, err := f.leader.Requeue(t.Context(), f.key, []int64{1}, nil)
		require.ErrorIs(t, err, errStaleStep)
		require.Equal(t, Requeued{Deleted: 1}, f.requeue(1))
	})
}

func TestRetentionKeepsTheBacklogOfAQueueThatRetainsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.BacklogRetain, "true")
		f.configureTopic(fsm.ConfigRetentionMs, "1000")
		f.produce(plain(3)...)
		f.settle(f.expect(f.request("", 1), "0"), Accept)
		f.pass(time.Hour)
		require.EqualValues(t, 1, f.retainFrom())
	})
}

func TestWaitingLetterHoldsNoLettersOfOtherQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.configureTopic(fsm.ConfigRetentionMs, "60000")
		f.key.Group = RedriveGroup("q")
		f.change(&metav1.ChangeShareGroup{Subscribe: []*metav1.ShareOffset{{PartitionId: f.key.PartitionID}}})
		for _, queue := range []string{"q", "other", "other", "q", "other"} {
			f.produce(record.Record{Headers: []record.Header{{Key: deadletter.HeaderQueue, Value: []byte(queue)}}})
		}
		f.uploadAll()
		f.pass(2 * time.Minute)
		require.Equal(t, offsetset.Set{{From: 1, To: 3}, {From: 4, To: 5}}, f.saved().Settled())
		f.elect()
		f.pass(time.Minute)
		f.receive("0 3")
		require.Zero(t, f.stats().Drops)
	})
}
