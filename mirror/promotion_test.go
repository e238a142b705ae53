package mirror

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

func (f *fixture) promote(force bool, topics ...string) *streamhousev1.PromoteMirrorResponse {
	f.t.Helper()
	res, err := f.Promote(f.t.Context(), &streamhousev1.PromoteMirrorRequest{Name: "old", Force: force, Topics: topics})
	require.NoError(f.t, err)
	synctest.Wait()
	return res
}

func TestPromotionPausesWritesForTheQuietPeriodOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.addTopic("newest")
		f.setEnds("a", 10)
		f.editTopic("a", func(topic *sourcetest.Topic) { topic.Configs["retention.ms"] = "5000" })
		require.Contains(t, noticeText(f.promote(false).GetNotices()), "a/0 ends at offset 0 here and at 10 at the source")
		f.wait(2 * time.Second)
		f.copyTo("a", 0, 10)
		f.wait(2900 * time.Millisecond)
		f.requireStates("promoting", "promoting")
		f.wait(400 * time.Millisecond)
		f.requireStates("promoted", "promoted")
		require.Equal(t, "5000", f.stored("a").Config["retention.ms"])
		require.True(t, f.mirror().Finished)
		require.False(t, f.mirror().GroupsReleased)
		require.Len(t, f.promote(false).GetTopics(), 2, "a client may repeat the request")
	})
}

func TestPromotionWaitsForNewPartitionsAcrossLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "b")
		f.promote(false)
		f.wait(4 * time.Second)
		f.setEnds("a", 0, 7)
		f.wait(10 * time.Second)
		f.requireStates("promoting", "promoting")
		f.withoutLeader(func() { f.copyTo("a", 1, 7) })
		f.wait(quietPeriod)
		f.requireStates("promoted", "promoted")
	})
}

func TestPromotionTimeoutNamesItsObstacle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("busy", "open", "quiet")
		f.editTopic("open", func(topic *sourcetest.Topic) { topic.Partitions[0].HighWatermark = 3 })
		f.promote(false, "open", "quiet")
		f.wait(time.Second)
		f.promote(false, "busy")
		for i := range int64(16) {
			f.setEnds("busy", i+1)
			f.copyTo("busy", 0, i+1)
			f.wait(4 * time.Second)
		}
		f.requireStates("mirroring", "mirroring", "mirroring")
		require.Equal(t, "the promotion timed out: open/0 has an open transaction at offset 0", f.topic("quiet").GetMessage())
		require.Contains(t, f.topic("busy").GetMessage(), "the last ones went to busy/0")

		f.promote(false, "quiet")
		f.denyConfigs()
		f.wait(defaultPromoteTimeout)
		require.Contains(t, f.topic("quiet").GetMessage(), "topic quiet: cannot copy the topic or its configs")
	})
}

func TestFaultCancelsTheWholePromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "b")
		f.promote(false)
		require.NoError(t, f.propose(t.Context(), stopChange(f.mirror(), fsm.FaultGap, "lost", f.stored("a"))))
		f.wait(2 * quietPeriod)
		f.requireStates("gap", "mirroring")
		brokertest.RequireReason(t, reason.WrongMirrorState, errorOf(f.Promote(t.Context(), &streamhousev1.PromoteMirrorRequest{Name: "old", DryRun: true})))
	})
}

func TestForcedPromotionNeedsNoSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "b", "c")
		f.setEnds("b", 10)
		f.copyTo("b", 0, 6)
		f.wait(time.Second)
		f.promote(true, "a")
		require.False(t, f.mirror().GroupsReleased)
		f.src.SetDown(true)
		f.wait(time.Minute)
		got := f.promote(true, "b").GetTopics()[0]
		require.Equal(t, []int64{4, 10}, []int64{got.GetProgress().GetLagRecords(), got.GetPartitions()[0].GetSourceEndOffset()})
		id, _ := f.group.View().PartitionID("b", 0)
		p, _ := f.group.View().Partition(id)
		require.Equal(t, offsetset.Set{{From: 6, To: 10 + PromotionGap}}, p.OffsetGaps, "the gap starts at the copy, and counts from the source")
		require.False(t, f.mirror().GroupsReleased)
		f.requireStates("promoted", "promoted", "mirroring")
		f.promote(true, "c")
		require.True(t, f.mirror().GroupsReleased)
	})
}

func TestForcedPromotionNamesTheChangelogsThatGetNoOffsetGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("app-counts-changelog", "cleanup.policy=compact", "message.timestamp.type=CreateTime")
		f.addTopic("shop-db-changelog", "cleanup.policy=compact")
		f.start()
		notices := noticeText(f.promote(true).GetNotices())
		for name, isChangelog := range map[string]bool{"app-counts-changelog": true, "shop-db-changelog": false} {
			p, _ := f.group.View().Partition(f.stored(name).PartitionIDs[0])
			require.Equal(t, isChangelog, len(p.OffsetGaps) == 0, name)
			require.Equal(t, isChangelog, strings.Contains(notices, name+": gets no offset gap"), notices)
		}
	})
}

func TestStrayWritesAreReportedForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "failed-back")
		f.setEnds("a", 10)
		f.copyTo("a", 0, 10)
		f.promote(true)
		require.True(t, f.mirror().GroupsReleased)
		f.setEnds("a", 13, 2)
		f.addTopic("failed-back")
		f.setEnds("failed-back", 100)
		f.wait(strayInterval)
		require.EqualValues(t, 5, f.topic("a").GetStrayRecords())

		f.logs.Store(0)
		f.src.SetDown(true)
		f.wait(10 * time.Minute)
		require.Equal(t, []int{5, 1, 0, 0}, []int{f.gauge("stray_records"), f.gauge("source_up"), f.gauge("sync_failing"), f.gauge("lag_seconds")})
		require.Empty(t, f.get().GetMirror().GetError())
		require.Zero(t, f.logs.Load())
		f.src.SetDown(false)
		f.withoutLeader(func() { f.wait(strayWatch - 11*time.Minute) })
		require.Equal(t, 5, f.gauge("stray_records"))
		f.wait(time.Minute)
		require.Zero(t, f.gauge("stray_records"))
		require.EqualValues(t, 5, f.topic("a").GetStrayRecords(), "the status outlasts the alert")

		f.group.DeleteTopic(t, "a")
		f.group.DeleteTopic(t, "failed-back")
		f.wait(time.Minute)
		f.mu.Lock()
		s := f.supervisors[f.mirror().ID].supervisor
		f.mu.Unlock()
		s.mu.Lock()
		defer s.mu.Unlock()
		require.Empty(t, s.strays, "the counts do not outlast their topics")
	})
}

func TestPromotionFinishesARecoveredMirror(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.withoutLeader(func() {
			f.promote(true)
			m := f.mirror() // A recovery that finds a promotion in the bucket leaves this state.
			m.Finished, m.Paused, m.Recovered = false, true, true
		})
		require.Contains(t, f.get().GetMirror().GetError(), "recovery")
		f.promote(false)
		require.Equal(t, "promoted", f.get().GetMirror().GetState())
	})
}

func TestHangingRegistryDelaysOnlyThePromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		r := createRequest()
		r.Spec.Registry = "http://registry.test"
		m, err := f.newMirror(t.Context(), r)
		require.NoError(t, err)
		require.NoError(t, f.propose(t.Context(), createChange(m)))
		f.wait(time.Second)
		f.addTopic("a")
		f.wait(syncInterval)
		require.NotNil(t, f.topic("a").GetProgress().LagRecords)
		f.promote(false)
		f.wait(defaultPromoteTimeout)
		require.Contains(t, f.topic("a").GetMessage(), "timed out: copy the schemas")
		require.Equal(t, 1, f.gauge("sync_failing"))
	})
}

func TestPromotionCopiesTheNewestACLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		serveACLs := func(resources ...kmsg.DescribeACLsResponseResource) {
			f.src.Handle(kmsg.DescribeACLs, func(kmsg.Request) kmsg.Response { return &kmsg.DescribeACLsResponse{Resources: resources} })
		}
		serveACLs()
		f.addTopic("a")
		r := createRequest()
		r.Spec.Acls = true
		require.NoError(t, errorOf(f.Create(t.Context(), r)))
		f.wait(time.Second)
		serveACLs(kmsg.DescribeACLsResponseResource{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "a", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			ACLs: []kmsg.DescribeACLsResponseResourceACL{{Principal: "User:app", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow}},
		})
		f.promote(false)
		f.wait(2 * quietPeriod)
		f.requireStates("promoted")
		require.Len(t, f.mirror().ACLs, 1)
	})
}

func TestPromotionLeavesNoNewTopicBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a")
		f.promote(false)
		f.addTopic("late", "cleanup.policy=archive")
		f.wait(2 * quietPeriod)
		require.Contains(t, f.topic("a").GetMessage(), "topic late: cannot copy the topic")
		f.addTopic("late")
		f.wait(2 * time.Second)
		f.requireStates("promoted", "mirroring")
	})
}
