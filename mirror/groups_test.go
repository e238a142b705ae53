package mirror

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// startWithGroup mirrors the empty topics "a" and "b" of a source, at which the group "billing" has an offset in "a".
func (f *fixture) startWithGroup(patterns ...string) *streamhousev1.CreateMirrorResponse {
	f.t.Helper()
	f.addTopic("a")
	f.addTopic("b")
	f.src.Handle(kmsg.ListGroups, func(kmsg.Request) kmsg.Response {
		return &kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{{Group: "billing", GroupState: "Empty"}}}
	})
	topics := []kmsg.OffsetFetchResponseGroupTopic{
		{Topic: "a", TopicID: f.topics["a"].ID, Partitions: make([]kmsg.OffsetFetchResponseGroupTopicPartition, 1)},
	}
	f.src.Handle(kmsg.OffsetFetch, func(kmsg.Request) kmsg.Response {
		return &kmsg.OffsetFetchResponse{Groups: []kmsg.OffsetFetchResponseGroup{{Group: "billing", Topics: topics}}}
	})
	r := createRequest()
	r.Spec.Groups, r.Spec.ExcludeGroups = patterns, nil
	res, err := f.Create(f.t.Context(), r)
	require.NoError(f.t, err)
	return res
}

func TestGroupsOfTheTopicsWaitAsSoonAsTheMirrorExists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.NewCluster(t, true)
		f := newFixtureIn(t, c, fsm.FeatureLevel)
		f.withoutLeader(func() {
			require.Len(t, f.startWithGroup().GetGroups(), 1)
			err := c.Shards[c.Coordinator(t, "billing")].GroupCoordinator().Admit(t.Context(), "billing")
			brokertest.RequireReason(t, reason.GroupMirrored, err)
		})
		f.promote(false)
		f.wait(3 * quietPeriod)
		f.requireStates("promoted", "promoted")
	})
}

// Below its feature level, a mirror without patterns copies no group. A mistyped pattern has the same effect.
func TestPromotionStopsForAGroupThatIsNotCopied(t *testing.T) {
	for level, patterns := range map[uint32][]string{fsm.FeatureLevelSafeDefaults - 1: nil, fsm.FeatureLevel: {"biling"}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixtureIn(t, brokertest.NewCluster(t, true), level)
			require.Contains(t, noticeText(gaps(f.startWithGroup(patterns...).GetNotices())), "billing")
			f.wait(time.Second)
			status, err := f.Get(t.Context(), &streamhousev1.GetMirrorRequest{Name: "old", Check: true})
			require.NoError(t, err)
			require.Contains(t, noticeText(gaps(status.GetNotices())), "billing")
			for _, topics := range [][]string{nil, {"a"}} {
				require.ErrorContains(t, errorOf(f.Promote(t.Context(), &streamhousev1.PromoteMirrorRequest{Name: "old", Topics: topics})), "billing")
			}
			require.NoError(t, errorOf(f.alter(`fields: "exclude_groups" spec {exclude_groups: "billing"}`)))
			f.promote(false)
			f.wait(3 * quietPeriod)
			f.requireStates("promoted", "promoted")
		})
	}
}
