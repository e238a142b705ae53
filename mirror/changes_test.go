package mirror

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/copier"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestResumeSkipsOnlyWhenAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "b")
		f.copyTo("a", 0, 10)
		f.editTopic("a", func(topic *sourcetest.Topic) {
			topic.Partitions[0] = sourcetest.Partition{LogStart: 25, HighWatermark: 40}
		})
		require.NoError(t, f.propose(t.Context(), stopChange(f.mirror(), fsm.FaultGap, "lost", f.stored("a"))))
		require.NoError(t, errorOf(f.Pause(t.Context(), &streamhousev1.PauseMirrorRequest{Name: "old", Topics: []string{"b"}})))
		res, err := f.Resume(t.Context(), &streamhousev1.ResumeMirrorRequest{Name: "old", Skip: true, DryRun: true})
		require.NoError(t, err)
		require.Contains(t, noticeText(res.GetNotices()), "10 to 24")
		f.requireStates("gap", "paused")
		res, err = f.Resume(t.Context(), &streamhousev1.ResumeMirrorRequest{Name: "old"})
		require.NoError(t, err)
		require.Contains(t, noticeText(res.GetNotices()), "topic a: remains stopped")
		require.True(t, res.GetNotices()[0].GetIncomplete())
		f.requireStates("gap", "mirroring")
		require.NoError(t, errorOf(f.Resume(t.Context(), &streamhousev1.ResumeMirrorRequest{Name: "old", Skip: true})))
		require.Equal(t, map[int32]int64{0: 25}, f.stored("a").Mirror.GetSkipTo())
	})
}

func TestResumeConfirmsOnlyTheSilenceThatTheStatusNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("a", "cleanup.policy=compact")
		f.setEnds("a", 0, 0)
		logs := sourcetest.NewLogs(f.src)
		f.start()
		logs.Create("a", f.topics["a"].ID, 2)
		logs.Edit("a", func(l *sourcetest.Log) {
			for range 5 {
				l.Write(-1, record.Record{})
			}
		})
		f.src.Withhold(t.Context(), func(offset int64) bool { return offset == 2 })
		f.copyTo("a", 0, 2)
		f.copyTo("a", 1, 3)
		resume := func(dryRun bool, patterns ...string) string {
			res, err := f.Resume(t.Context(), &streamhousev1.ResumeMirrorRequest{Name: "old", Topics: patterns, Skip: true, DryRun: dryRun})
			require.NoError(t, err)
			return noticeText(res.GetNotices())
		}
		require.Contains(t, resume(false, "a"), "skips nothing")
		problem := copier.Problem{Mirror: "old", Topic: "a", Message: copier.SkipCommand("old", "a")}
		f.cfg.Problems = func() []copier.Problem { return []copier.Problem{problem} }
		require.Contains(t, resume(false, "a"), "skips nothing", "the wording decides nothing")
		problem.Message, problem.AwaitsConfirmation = "any wording", true
		require.Contains(t, resume(false), "name the topic")
		require.Contains(t, resume(false, ".*"), "name the topic")
		require.Contains(t, resume(true, "a"), "partition 0 skips the offsets 2 to 4")
		require.Empty(t, f.stored("a").Mirror.GetSkipTo())
		caughtUpMs := f.stored("a").Mirror.GetCaughtUpMs()
		resume(false, "a")
		require.Equal(t, map[int32]int64{0: 5}, f.stored("a").Mirror.GetSkipTo())
		require.Equal(t, caughtUpMs, f.stored("a").Mirror.GetCaughtUpMs())
	})
}

func TestOlderNodeAsksForAConfirmationInItsError(t *testing.T) {
	res := &nodev1.GetMirrorErrorsResponse{Topics: map[string]string{
		"a": "partition 0: confirm that with: streamhouse mirror resume old --topics a --skip", "b": "the upload failed",
	}}
	require.True(t, awaitsConfirmation(res, "old", "a"))
	require.False(t, awaitsConfirmation(res, "old", "b"))
	require.False(t, awaitsConfirmation(nil, "old", "a"))
}

func TestCopiedProtectionStartsWithThePromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAt(t, fsm.FeatureLevelUndelete)
		f.addTopic("a", fsm.ConfigDeletionProtection+"=true")
		f.start()
		reset := &streamhousev1.ResetMirrorRequest{Name: "old", Topics: []string{"a"}}
		require.NoError(t, errorOf(f.Reset(t.Context(), reset)))
		f.promote(true, "a")
		brokertest.RequireReason(t, reason.TopicProtected, errorOf(f.Reset(t.Context(), reset)))
	})
}

func TestResetAndDeleteSpareWhatCannotBeCopiedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "gone", "promoted")
		f.promote(true, "promoted")
		f.src.DeleteTopic("gone")
		a, promoted := f.stored("a").UUID, f.stored("promoted").UUID
		reset := func(topics ...string) error {
			return errorOf(f.Reset(t.Context(), &streamhousev1.ResetMirrorRequest{Name: "old", Topics: topics}))
		}
		require.ErrorContains(t, reset(), "must have a pattern")
		require.ErrorContains(t, reset(".*"), "nothing was reset")
		brokertest.RequireReason(t, reason.TopicNotFound, reset("a", "typo"))
		require.Equal(t, a, f.stored("a").UUID)
		require.NoError(t, reset("a|promoted"))
		require.NotEqual(t, a, f.stored("a").UUID)

		brokertest.RequireReason(t, reason.WrongMirrorState, errorOf(f.Pause(t.Context(), &streamhousev1.PauseMirrorRequest{Name: "old", Topics: []string{"promoted"}})))
		brokertest.RequireReason(t, reason.WrongMirrorState, errorOf(f.Delete(t.Context(), &streamhousev1.DeleteMirrorRequest{Name: "old"})))
		res, err := f.Delete(t.Context(), &streamhousev1.DeleteMirrorRequest{Name: "old", DeleteTopics: true})
		require.NoError(t, err)
		require.Equal(t, []string{"a", "gone"}, res.GetDeletedTopics())
		require.Equal(t, promoted, f.stored("promoted").UUID)
		f.wait(time.Second)
		requests := f.src.Requests(kmsg.Metadata)
		f.wait(time.Hour)
		require.Equal(t, requests, f.src.Requests(kmsg.Metadata))
		require.Equal(t, -1, f.gauge("topics"))
	})
}
