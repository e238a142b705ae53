package groups

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

func (f *fixture) serveShare(request kmsg.Request) kmsg.Response {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch req := request.(type) {
	case *kmsg.ShareGroupDescribeRequest:
		res := &kmsg.ShareGroupDescribeResponse{}
		for _, name := range req.GroupIDs {
			members := make([]kmsg.ShareGroupDescribeResponseGroupMember, f.groups[name].members)
			res.Groups = append(res.Groups, kmsg.ShareGroupDescribeResponseGroup{GroupID: name, Members: members})
		}
		return res
	case *kmsg.DescribeShareGroupOffsetsRequest:
		res := &kmsg.DescribeShareGroupOffsetsResponse{}
		for _, wanted := range req.Groups {
			out := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: wanted.GroupID, ErrorCode: f.groups[wanted.GroupID].errorCode}
			for topic, offset := range f.groups[wanted.GroupID].offsets {
				p := []kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{{StartOffset: offset}}
				wanted.UnknownTags.Each(func(tag uint32, _ []byte) { p[0].UnknownTags.Set(tag, f.groups[wanted.GroupID].settled.Encode()) })
				out.Topics = append(out.Topics, kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: topic, Partitions: p})
			}
			res.Groups = append(res.Groups, out)
		}
		return res
	default:
		res := &kmsg.DescribeConfigsResponse{}
		for _, r := range request.(*kmsg.DescribeConfigsRequest).Resources {
			g := f.groups[r.ResourceName]
			out := kmsg.DescribeConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName, ErrorCode: g.errorCode}
			for name, value := range g.config {
				out.Configs = append(out.Configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value})
			}
			res.Resources = append(res.Resources, out)
		}
		return res
	}
}

func newShareFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(t)
	for _, key := range []kmsg.Key{kmsg.ShareGroupDescribe, kmsg.DescribeShareGroupOffsets, kmsg.DescribeConfigs} {
		f.source.Handle(key, f.serveShare)
	}
	return f
}

// start returns where the queue "q" starts in the topic "in".
func (f *fixture) start() *fsm.ShareStart {
	id, _ := f.Meta.View().PartitionID("in", 0)
	s, ok := f.Meta.View().ShareStart("q", id)
	require.True(f.t, ok)
	return &s
}

func TestQueueIsPendingAtTheStartOfTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t)
		f.setEnd("out", 20)
		f.setGroup("q", fakeGroup{groupType: typeShare, offsets: positions{"in": 5}})
		f.rounds(2)
		require.Zero(t, f.start().Offset)
		require.Contains(t, format(f.copier.Status()), "q pending")
		require.Contains(t, missing(f.copier.Status()), "q: some of its offsets")
		f.copyTo("out", 20)
		f.rounds(1)
		require.EqualValues(t, 5, f.start().Offset)
		require.Equal(t, "q mirroring 0\n", format(f.copier.Status()))
	})
}

func TestQueueGetsTheJobsThatWereSettledBehindADelayedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t)
		f.setEnd("in", 501)
		f.copyTo("in", 501)
		for _, end := range []int64{200, 501} {
			settled := offsetset.Set{{From: 1, To: end}}
			f.setGroup("q", fakeGroup{groupType: typeShare, offsets: positions{"in": 0}, settled: settled})
			f.rounds(1)
			require.Equal(t, settled, f.start().Settled())
		}
	})
}

func TestPromotedQueueFollowsOnlyTheWorkersAtTheSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t)
		for i, step := range []struct {
			members      int
			offset, want int64
		}{{0, 3, 3}, {1, 4, 4}, {0, 5, 5}, {0, 10, 5}, {0, 1, 5}} {
			f.setGroup("q", fakeGroup{groupType: typeShare, offsets: positions{"in": step.offset}, members: step.members})
			f.rounds(1)
			require.Equal(t, step.want, f.start().Offset, "step %d", i)
			f.promote("in")
		}
	})
}

func TestShareGroupsGetTheirStartOffsetsAndConfigs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t)
		start := func() int64 { return f.start().Offset }
		config := map[string]string{groupconfig.IsolationLevel: "read_committed", groupconfig.DeliveryLimit: "5", "share.unknown": "1"}
		config[groupconfig.LockDurationMs] = "7200000" // The source may allow more than a queue can use.
		f.setGroup("q", fakeGroup{groupType: typeShare, offsets: positions{"in": 5, "out": -1}, members: 3, config: config})
		f.setGroup("local", fakeGroup{groupType: typeShare, offsets: positions{"in": 5}})
		f.setGroup("denied", fakeGroup{groupType: typeShare, offsets: positions{"in": 5}, errorCode: kerr.GroupAuthorizationFailed.Code})
		f.rounds(2)
		require.EqualValues(t, 5, start())
		require.Equal(t, map[string]string{groupconfig.IsolationLevel: "read_committed", groupconfig.LockDurationMs: "7200000"}, f.Meta.View().GroupConfig("q"))
		require.Equal(t, 1, f.Meta.View().NumShareGroups())
		require.Empty(t, f.stored("q"))
		status := format(f.copier.Status())
		for _, want := range []string{
			"q mirroring 3", "a consumer group has its name here", "lacks a permission", "describe the group's start offsets",
			groupconfig.LockDurationMs, "so 3600000 applies",
		} {
			require.Contains(t, status, want)
		}
		require.NotContains(t, status, "configs differ")

		f.setEnd("out", 20)
		f.setGroup("q", fakeGroup{groupType: typeShare, offsets: positions{"in": 8}})
		f.rounds(2)
		require.EqualValues(t, 5, start(), "the offsets wait for the output and the dead letters")
		require.Contains(t, format(f.copier.Status()), "configs differ")
		f.copyTo("out", 20)
		require.NoError(t, f.final())
		require.EqualValues(t, 8, start())
	})
}

func TestQueueBehindADelayedJobIsPendingOnlyUntilItHasItsSettledJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t)
		f.setEnd("out", 20)
		f.setGroup("q", fakeGroup{groupType: typeShare, offsets: positions{"in": 0}, settled: offsetset.Set{{From: 1, To: 8}}})
		f.rounds(2)
		require.Contains(t, missing(f.copier.Status()), "q: some of its offsets")
		f.copyTo("out", 20)
		f.rounds(1)
		f.setEnd("out", 30)
		f.setGroup("q", fakeGroup{groupType: typeShare, offsets: positions{"in": 9}})
		f.rounds(1)
		require.Equal(t, "q mirroring 0\n", format(f.copier.Status()))
	})
}

func TestGroupWhoseNameAQueueHasHereLimitsNoTrims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t)
		f.setGroup("q", fakeGroup{groupType: typeShare, offsets: positions{"in": 2}})
		f.rounds(1)
		f.setGroup("q", fakeGroup{offsets: positions{"out": 7}})
		f.setLog("out", 7, 10)
		f.rounds(1)
		require.EqualValues(t, 7, f.trimLimit("out"))
	})
}

func TestRedriveGroupIsStoredOnlyAfterItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t)
		set := func(name string, offset int64, code int16) {
			f.setGroup(name, fakeGroup{groupType: typeShare, offsets: positions{"in": offset}, errorCode: code})
		}
		helperStart := func() int64 {
			id, _ := f.Meta.View().PartitionID("in", 0)
			s, _ := f.Meta.View().ShareStart("q.redrive", id)
			return s.Offset
		}
		set("q", 5, 0)
		set("q.redrive", 1, 0)
		f.rounds(2)
		require.EqualValues(t, 1, helperStart())

		set("q", 3, kerr.CoordinatorLoadInProgress.Code)
		set("q.redrive", 2, 0)
		f.rounds(2)
		require.EqualValues(t, 1, helperStart(), "the queue may have revived the job of the accepted letter")

		set("q", 3, 0)
		f.rounds(20)
		require.EqualValues(t, 2, helperStart())
	})
}
