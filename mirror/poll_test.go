package mirror

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/mirror/copier"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

func TestProgressOfABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("a")
		f.setEnds("a", 10_000)
		f.start()
		require.Nil(t, f.topic("a").GetProgress().RemainingSeconds)
		for i := range int64(20) {
			f.setEnds("a", 10_000+(i+1)*100)
			f.copyTo("a", 0, (i+1)*300)
			f.wait(time.Second)
		}
		p := f.List(t.Context()).GetMirrors()[0].GetProgress()
		require.EqualValues(t, 6000, p.GetLagRecords())
		require.InDelta(t, 21.5, p.GetLagSeconds(), 0.1)
		require.InDelta(t, 300, p.GetRecordsPerSecond(), 0.1)
		require.InDelta(t, 30_000, p.GetBytesPerSecond(), 0.1)
		require.InDelta(t, 30, p.GetRemainingSeconds(), 0.1)
		require.Equal(t, 6000, f.gauge("lag_records"))
		f.copyTo("a", 0, 12_000)
		f.wait(time.Second)
		require.Zero(t, f.topic("a").GetProgress().GetLagSeconds())
		f.addTopic("b")
		f.wait(syncInterval)
		require.Greater(t, f.stored("b").Mirror.GetCaughtUpMs(), f.stored("b").CreatedMs, "the end of a first copy is saved at once")
	})
}

func TestRatesOmitAnOffsetGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.setEnds("a", fsm.OffsetGap+1000)
		f.wait(time.Second)
		p, _ := f.group.View().Partition(f.stored("a").PartitionIDs[0])
		f.group.MustApply(t, fsm.NewCommand(&metav1.CommitSegments{
			Object: "gap.seg", ObjectBytes: 2, Shard: p.Shard, Segments: []*metav1.SegmentEntry{{
				PartitionId: p.ID, EndOffset: fsm.OffsetGap + 100, SizeBytes: 1, IndexPosition: 1, IndexBytes: 1, Mirrored: true,
				OffsetGaps: offsetset.Below(fsm.OffsetGap).Encode(),
			}},
		}))
		f.wait(time.Second)
		progress := f.topic("a").GetProgress()
		require.InDelta(t, 50, progress.GetRecordsPerSecond(), 49)
		require.NotNil(t, progress.RemainingSeconds, "the source does not write faster than the mirror copies")
	})
}

func TestBusyTopicLagsBetweenAnUploadAndTheNextPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.setEnds("a", 10)
		f.wait(pollInterval)
		f.setEnds("a", 20)
		f.copyTo("a", 0, 15)
		p := f.topic("a").GetProgress()
		require.InDelta(t, 0.5, p.GetLagSeconds(), 0.1)
		require.Equal(t, new(0.0), p.RemainingSeconds)
	})
}

func TestStatusSaysWhatIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.cfg.Problems = func() []copier.Problem {
			return []copier.Problem{{Mirror: "old", Topic: "a", Message: "the upload failed"}}
		}
		require.Equal(t, "node n1: the upload failed", f.topic("a").GetMessage())
		require.Contains(t, f.List(t.Context()).GetMirrors()[0].GetError(), "node n1 is retrying")
		f.src.SetDown(true)
		f.wait(5 * time.Minute)
		require.Contains(t, f.get().GetMirror().GetError(), sourcetest.Addr)
		require.Equal(t, []int{0, 300, 0}, []int{f.gauge("source_up"), f.gauge("lag_seconds"), f.gauge("sync_failing")})
		require.LessOrEqual(t, f.logs.Load(), int64(2))
		f.withoutLeader(func() {
			require.Contains(t, noticeText(f.get().GetNotices()), "metadata : ")
			require.Nil(t, f.topic("a").GetProgress().LagSeconds)
			require.Equal(t, -1, f.gauge("topics"))
		})
		f.wait(pollTimeout)
		require.Nil(t, f.topic("a").GetProgress().LagRecords)
		require.Greater(t, f.gauge("lag_seconds"), 300)
		require.Equal(t, -1, f.gauge("lag_records"))
	})
}

func TestBusyTopicThatAlwaysLagsIsNotStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("a", "cleanup.policy=compact", "delete.retention.ms=100")
		f.start()
		require.Contains(t, noticeText(f.get().GetNotices()), "delete.retention.ms is only 100")
		for i := range int64(300) {
			f.setEnds("a", i+4)
			f.copyTo("a", 0, i+1)
			if f.wait(time.Second); i%59 == 58 && i < 250 {
				f.withoutLeader(func() {})
			}
		}
		f.requireStates("mirroring")
		require.InDelta(t, 3.5, f.topic("a").GetProgress().GetLagSeconds(), 1)
	})
}

func TestOnlyCompactedTopicsThatWereBehindBecomeStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for _, name := range []string{"behind", "caught-up-late", "idle"} {
			f.addTopic(name, "cleanup.policy=compact")
		}
		f.start("plain")
		f.setEnds("idle", 5)
		f.copyTo("idle", 0, 5)
		f.withoutLeader(func() {
			for _, name := range []string{"behind", "caught-up-late", "plain"} {
				f.setEnds(name, 10)
			}
			require.NoError(t, errorOf(f.Pause(t.Context(), &streamhousev1.PauseMirrorRequest{Name: "old"})))
			f.wait(25 * time.Hour)
			require.NoError(t, errorOf(f.Resume(t.Context(), &streamhousev1.ResumeMirrorRequest{Name: "old"})))
			f.copyTo("caught-up-late", 0, 10)
		})
		f.requireStates("stale", "stale", "mirroring", "mirroring")
		require.NoError(t, errorOf(f.Resume(t.Context(), &streamhousev1.ResumeMirrorRequest{Name: "old", Skip: true})))
		f.wait(time.Minute)
		f.requireStates("mirroring", "mirroring", "mirroring", "mirroring")
	})
}

func TestLongFirstCopyOfAnUnchangedTopicIsNotStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("a", "cleanup.policy=compact", "delete.retention.ms=60000")
		f.setEnds("a", 10)
		f.start()
		for _, end := range []int64{5, 10} {
			f.wait(2 * time.Minute)
			f.copyTo("a", 0, end)
		}
		f.wait(2 * time.Minute)
		f.requireStates("mirroring")
		f.setEnds("a", 11)
		f.wait(2 * time.Minute)
		f.requireStates("stale")
	})
}

func TestMarksAreBoundedAndNeverUnderstateTheLag(t *testing.T) {
	var tr tracker
	for i := range int64(10_000) {
		tr.addMark(mark{timeMs: i, ends: []int64{i}})
	}
	require.Len(t, tr.pending, maxMarks)
	for end := int64(0); end < 10_000; end += 97 {
		_, reachedMs := tr.reached(new(fsm.Topic), []int64{end})
		require.LessOrEqual(t, reachedMs, end)
		require.Greater(t, reachedMs, end-1000)
	}
}

func TestFirstCopyEndsDespiteAHangingTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("a")
		f.editTopic("a", func(topic *sourcetest.Topic) {
			topic.Partitions[0] = sourcetest.Partition{LastStable: 5, HighWatermark: 9}
		})
		f.start()
		f.wait(10 * time.Second)
		require.True(t, inFirstCopy(f.stored("a")))
		f.copyTo("a", 0, 5)
		f.wait(time.Second)
		require.False(t, inFirstCopy(f.stored("a")))
		require.Equal(t, 12, f.gauge("lag_seconds"))
	})
}

func TestWrongClockStopsNoTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("a", "cleanup.policy=compact", "delete.retention.ms=60000")
		f.start()
		f.wait(time.Minute)
		var trusted atomic.Bool
		f.withoutLeader(func() {
			f.cfg.CheckClock = func(context.Context) error {
				if trusted.Load() {
					return nil
				}
				return errors.New("the clock jumped")
			}
		})
		f.setEnds("a", 1)
		f.wait(5 * time.Minute)
		f.requireStates("mirroring")
		trusted.Store(true)
		f.wait(2 * pollInterval)
		f.requireStates("stale")
	})
}
