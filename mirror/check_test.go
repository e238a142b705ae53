package mirror

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

func (f *fixture) check() *streamhousev1.GetMirrorResponse {
	f.t.Helper()
	res, err := f.Get(f.t.Context(), &streamhousev1.GetMirrorRequest{Name: "old", Check: true, IncludePartitions: true})
	require.NoError(f.t, err)
	return res
}

// checkGapsText returns the gaps that a check finds.
func (f *fixture) checkGapsText() string {
	f.t.Helper()
	return noticeText(gaps(f.check().GetNotices()))
}

func (f *fixture) promoteIncomplete() {
	f.t.Helper()
	require.NoError(f.t, errorOf(f.Promote(f.t.Context(), &streamhousev1.PromoteMirrorRequest{Name: "old", AcceptIncomplete: true})))
	synctest.Wait()
}

func (f *fixture) requirePromotionRejected(gap string) {
	f.t.Helper()
	for _, dryRun := range []bool{true, false} {
		_, err := f.Promote(f.t.Context(), &streamhousev1.PromoteMirrorRequest{Name: "old", DryRun: dryRun})
		brokertest.RequireReason(f.t, reason.WrongMirrorState, err)
		require.Regexp(f.t, "--accept-incomplete: .*"+gap, err.Error())
	}
}

// startWithACLs mirrors the topic "a" from a source without ACLs.
func (f *fixture) startWithACLs() {
	f.t.Helper()
	f.src.Handle(kmsg.DescribeACLs, func(kmsg.Request) kmsg.Response { return &kmsg.DescribeACLsResponse{} })
	f.addTopic("a")
	r := createRequest()
	r.Spec.Acls = true
	require.NoError(f.t, errorOf(f.Create(f.t.Context(), r)))
	f.wait(time.Second)
}

func (f *fixture) failACLs() {
	f.src.Handle(kmsg.DescribeACLs, func(kmsg.Request) kmsg.Response { return &kmsg.DescribeACLsResponse{ErrorCode: -1} })
}

func TestCheckComparesTopicsNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("grown", "hidden", "recreated", "unwanted")
		require.NoError(t, errorOf(f.Pause(t.Context(), &streamhousev1.PauseMirrorRequest{Name: "old", Topics: []string{"unwanted"}})))
		f.group.DeleteTopic(t, "unwanted")
		f.setEnds("grown", 7)
		require.Empty(t, f.checkGapsText())
		require.EqualValues(t, 7, f.check().GetTopics()[0].GetPartitions()[0].GetSourceEndOffset())

		f.setEnds("grown", 7, 0)
		f.src.DeleteTopic("hidden")
		for _, name := range []string{"new", "pad", "recreated"} {
			f.addTopic(name)
		}
		require.Empty(t, gaps(f.get().GetNotices()), "no round has run since")
		require.Regexp(t, `(?s)^topic grown: has new partitions.*topic hidden: .*topic new: is new.*topic pad: .*exists here.*topic recreated: .*recreated`, f.checkGapsText())
		require.NotRegexp(t, "grown|topic new", f.checkGapsText(), "the first check has added them")
		f.wait(syncInterval)
		require.Equal(t, 3, f.gauge("incomplete"), "two topics, and the failure of the round")

		f.src.SetDown(true)
		require.Contains(t, f.checkGapsText(), "failed to compare the topics")
	})
}

func TestConfigsThatCannotTakeEffectFailChecksButStopNoPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("fits", "max.message.bytes=4194304")
		f.addTopic("large", "max.message.bytes=4194305")
		f.addTopic("odd", "min.cleanable.dirty.ratio=0.5", "vendor.tier=cold")
		r := createRequest()
		r.DryRun = true
		res, err := f.Create(t.Context(), r)
		require.NoError(t, err)
		const want = `^config large: max.message.bytes: .*--max-record-bytes.*node n1.*\nconfig odd: .*vendor.tier.*\n$`
		require.Regexp(t, want, noticeText(gaps(res.GetNotices())))
		f.start()
		require.Regexp(t, want, noticeText(gaps(f.get().GetNotices())))
		require.Regexp(t, want, f.checkGapsText())

		require.Regexp(t, "^config large: .*\n$", noticeText(gaps(f.promote(false, "large").GetNotices())))
		f.wait(2 * quietPeriod)
		f.requireStates("mirroring", "promoted", "mirroring")
		require.Contains(t, f.checkGapsText(), "config odd")

		require.Contains(t, noticeText(gaps(f.promote(false).GetNotices())), "config odd")
		f.wait(2 * quietPeriod)
		f.requireStates("promoted", "promoted", "promoted")
		require.Empty(t, f.checkGapsText()+f.topic("odd").GetMessage())
	})
}

func TestOnlyAMissingRestrictionOfAccessStopsAPromotion(t *testing.T) {
	unstorable := func(permission kmsg.ACLPermissionType) *kmsg.DescribeACLsResponse {
		return &kmsg.DescribeACLsResponse{Resources: []kmsg.DescribeACLsResponseResource{{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "a", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			ACLs: []kmsg.DescribeACLsResponseResourceACL{
				{Principal: "User:CN=shop,O=Example", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: permission},
			},
		}}}
	}
	for name, tc := range map[string]struct {
		listing *kmsg.DescribeACLsResponse
		stops   bool
	}{
		"an allow":      {unstorable(kmsg.ACLPermissionTypeAllow), false},
		"a deny":        {unstorable(kmsg.ACLPermissionTypeDeny), true},
		"no authorizer": {&kmsg.DescribeACLsResponse{ErrorCode: kerr.SecurityDisabled.Code}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.startWithACLs()
				f.src.Handle(kmsg.DescribeACLs, func(kmsg.Request) kmsg.Response { return new(*tc.listing) })
				require.Contains(t, f.checkGapsText(), "acl")
				if tc.stops {
					f.requirePromotionRejected("cannot be stored")
					return
				}
				require.NotEmpty(t, gaps(f.promote(false).GetNotices()))
				f.wait(2 * quietPeriod)
				f.requireStates("promoted")
			})
		})
	}
}

func TestLastPromotionNeedsAnAcceptanceOfItsGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "b")
		f.addTopic("pad")
		f.addTopic("odd", "cleanup.policy=archive")
		f.promote(false, "a")
		f.wait(2 * quietPeriod)
		f.requirePromotionRejected("topic pad")
		f.requireStates("promoted", "mirroring")

		f.promoteIncomplete()
		f.wait(2 * quietPeriod)
		f.withoutLeader(func() {})
		f.requireStates("promoted", "promoted")
		require.Empty(t, f.checkGapsText()+f.topic("b").GetMessage())
		require.Regexp(t, "accepted these gaps: .*topic pad", noticeText(f.get().GetNotices()))
	})
}

func TestConcurrentPromotionsCannotBothMissAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "b")
		f.addTopic("pad")
		f.promote(false, "a")
		f.wait(time.Millisecond)
		f.promote(false, "b")
		f.wait(2 * defaultPromoteTimeout)
		f.requireStates("promoted", "mirroring")
		require.Regexp(t, "timed out: .*--accept-incomplete: topic pad", f.topic("b").GetMessage())
	})
}

func TestFailedCopyOfACLsBlocksAPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.startWithACLs()
		f.promote(false)
		f.failACLs()
		f.wait(defaultPromoteTimeout + time.Second)
		f.requireStates("mirroring")
		require.Contains(t, f.topic("a").GetMessage(), "--accept-incomplete: acl: failed to compare the ACLs")
		require.Contains(t, f.checkGapsText(), "failed to compare the ACLs")
		f.requirePromotionRejected("ACLs")

		f.promoteIncomplete()
		f.wait(2 * quietPeriod)
		f.requireStates("promoted")
		f.withoutLeader(func() {})
		require.Regexp(t, "accepted these gaps: .*ACLs", noticeText(f.get().GetNotices()))
	})
}

func TestAcceptedPromotionProceedsWithoutTheRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, theirs := newFixture(t), new(slowRegistry)
		theirs.failing.Store(true)
		f.addTopic("a")
		f.serveRegistry(theirs)
		r := createRequest()
		r.Spec.Registry = "http://registry.test"
		m, err := f.newMirror(t.Context(), r)
		require.NoError(t, err)
		require.NoError(t, f.propose(t.Context(), createChange(m)))
		f.wait(time.Second)
		require.Contains(t, f.checkGapsText(), "failed to compare the schemas")
		f.promoteIncomplete()
		f.wait(defaultPromoteTimeout)
		f.requireStates("promoted")
		require.Regexp(t, "accepted these gaps: .*schemas", noticeText(f.get().GetNotices()))
	})
}

func TestGapsCanBeAcceptedDuringAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAt(t, fsm.FeatureLevelMirrorChanges-1)
		f.start("a")
		f.addTopic("pad")
		f.requirePromotionRejected("topic pad")
		f.promoteIncomplete()
		f.wait(2 * quietPeriod)
		f.requireStates("promoted")
		require.Contains(t, f.topic("a").GetMessage(), "topic pad")

		require.Empty(t, f.checkGapsText())
		f.withoutLeader(func() { f.src.SetDown(true) })
		require.Contains(t, f.checkGapsText(), "the writes at the source since the promotion are unknown")
	})
}

func TestCheckAfterAForcedPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "stopped")
		f.addTopic("pad")
		f.wait(syncInterval)
		require.NoError(t, f.propose(t.Context(), stopChange(f.mirror(), fsm.FaultDiverged, "lost", f.stored("stopped"))))
		require.Regexp(t, `\ntopic pad: .*\ntopic stopped: .*diverged: lost\n$`, noticeText(gaps(f.promote(true).GetNotices())))
		require.Empty(t, f.checkGapsText())

		f.addTopic("late")
		f.setEnds("a", 3)
		require.EqualValues(t, 3, f.check().GetTopics()[0].GetStrayRecords())
		require.Contains(t, f.checkGapsText(), "topic late: exists only at the source")

		f.wait(strayInterval)
		f.withoutLeader(func() { f.src.SetDown(true) })
		res := f.check()
		require.EqualValues(t, 3, res.GetTopics()[0].GetStrayRecords())
		require.Equal(t, 3, f.gauge("stray_records"))
		require.Empty(t, gaps(res.GetNotices()))
		require.Equal(t, 1, strings.Count(noticeText(res.GetNotices()), straysUnknown))
	})
}

func TestCopyOfOurOwnTopicIsNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("pad")
		setOrigin := func(id uuid.UUID) {
			f.editTopic("pad", func(topic *sourcetest.Topic) { topic.Defaults[source.OriginConfig] = id.String() })
		}
		setOrigin(f.stored("pad").UUID)
		f.start("a")
		require.Empty(t, f.check().GetNotices())
		setOrigin(uuid.New())
		require.Contains(t, f.checkGapsText(), "topic pad")
		require.NotContains(t, f.checkGapsText(), "delete")
	})
}

func TestOnlyItsNameSelectsAVendorsTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for _, name := range []string{"__amazon_msk_canary", "_confluent-ksql-app_command_topic", "_confluent-metrics"} {
			f.addTopic(name)
		}
		r := createRequest()
		r.Spec.Topics = []string{".*", "_confluent-metrics"}
		require.NoError(t, errorOf(f.Create(t.Context(), r)))
		require.Equal(t, []string{"_confluent-ksql-app_command_topic", "_confluent-metrics"}, selectAll(f.group.View(), f.mirror()).names())
		require.Empty(t, f.checkGapsText())
		require.Contains(t, noticeText(f.check().GetNotices()), "topic __amazon_msk_canary: not copied")
	})
}

func TestLagMetricsCoverTopicsThatAreNotBeingCopied(t *testing.T) {
	for name, tc := range map[string]struct {
		fault   func(*fixture) error
		records int
	}{
		"paused": {func(f *fixture) error {
			return errorOf(f.Pause(f.t.Context(), &streamhousev1.PauseMirrorRequest{Name: "old"}))
		}, 10},
		"gap": {func(f *fixture) error {
			return f.propose(f.t.Context(), stopChange(f.mirror(), fsm.FaultGap, "lost", f.stored("a")))
		}, 10},
		"diverged": {func(f *fixture) error {
			return f.propose(f.t.Context(), stopChange(f.mirror(), fsm.FaultDiverged, "lost", f.stored("a")))
		}, -1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.start("a")
				require.NoError(t, tc.fault(f))
				f.setEnds("a", 10)
				f.wait(time.Minute)
				require.Equal(t, tc.records, f.gauge("lag_records"))
				require.InDelta(t, 60, f.gauge("lag_seconds"), 3)
			})
		})
	}
}

func TestReadOnlyCheckCopiesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.startWithACLs()
		f.addTopic("new")
		f.editTopic("a", func(topic *sourcetest.Topic) { topic.Configs["retention.ms"] = "5000" })
		f.src.Handle(kmsg.DescribeACLs, func(kmsg.Request) kmsg.Response {
			return &kmsg.DescribeACLsResponse{ErrorCode: kerr.SecurityDisabled.Code}
		})
		before := f.group.proposals.Load()
		res, err := f.GetReadOnly(t.Context(), &streamhousev1.GetMirrorRequest{Name: "old", Check: true})
		require.NoError(t, err)
		require.Regexp(t, "(?s)no authorizer.*config a: .*topic new: ", noticeText(gaps(res.GetNotices())))
		require.Equal(t, before, f.group.proposals.Load())
	})
}

func TestFinishingWithoutTopicsNeedsAFullComparison(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "b")
		f.promote(false, "a")
		f.wait(2 * quietPeriod)
		require.NoError(t, errorOf(f.alter(`fields: "exclude_topics" spec {exclude_topics: "b"} delete_topics: true`)))
		f.src.SetDown(true)
		f.requirePromotionRejected("failed to compare the topics")
		require.NoError(t, errorOf(f.Pause(t.Context(), &streamhousev1.PauseMirrorRequest{Name: "old"})))
		f.requirePromotionRejected("failed to compare the topics")
		f.promoteIncomplete()
		require.True(t, f.mirror().Finished)
	})
}

func TestCheckFindsATakenNameAfterADeletionFinishesTheMirror(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.start("a", "b")
		f.addTopic("pad")
		f.promote(false, "a")
		f.wait(2 * quietPeriod)
		require.NoError(t, errorOf(f.Pause(t.Context(), &streamhousev1.PauseMirrorRequest{Name: "old", Topics: []string{"b"}})))
		f.group.DeleteTopic(t, "b")
		require.True(t, f.mirror().Finished)
		require.Contains(t, f.checkGapsText(), "topic pad: the topic here is no copy")
	})
}

func TestNamedTopicThatTheSourceHidesIsAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addTopic("a")
		r := createRequest()
		r.Spec.Topics = []string{"a", "pay.in"}
		require.NoError(t, errorOf(f.Create(t.Context(), r)))
		require.Empty(t, f.checkGapsText(), "the topic does not exist")
		editResponses(f, kmsg.Metadata, func(res *kmsg.MetadataResponse) {
			for i := range res.Topics {
				if res.Topics[i].ErrorCode != 0 {
					res.Topics[i].ErrorCode = kerr.TopicAuthorizationFailed.Code
				}
			}
		})
		require.Contains(t, f.checkGapsText(), "topic pay.in: the source hides it")
		f.requirePromotionRejected("topic pay.in")
	})
}
