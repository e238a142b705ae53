package kafka

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
)

// memberFixture is a member of a share group that n1 coordinates. The topic "t" has two partitions of three records.
type memberFixture struct {
	*fixture
	t     *testing.T
	conn  net.Conn
	group string
	epoch int32
}

func newMemberFixture(t *testing.T) *memberFixture {
	t.Helper()
	f := &memberFixture{fixture: newFixture(t), t: t, group: "g"}
	f.Meta.FinishUpgrade(t)
	f.ServeQueues(f.admin.QueueService())
	for f.Coordinator(t, f.group) != 0 {
		f.group += "g"
	}
	for _, id := range f.Meta.CreateTopic(t, "t", 2, nil).PartitionIDs {
		f.Store(t, id, "a", "b", "c")
	}
	f.conn = f.dial(t)
	return f
}

func (f *memberFixture) configure(key, value string) {
	f.Meta.MustApply(f.t, fsm.NewCommand(&metav1.AlterGroupConfig{Group: f.group, SetConfig: map[string]string{key: value}}))
}

func (f *memberFixture) try(topics ...string) *kmsg.ShareGroupHeartbeatResponse {
	r := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: f.group, MemberID: "m", MemberEpoch: f.epoch, SubscribedTopicNames: topics}
	return roundTrip(f.t, f.conn, r, kmsg.NewPtrShareGroupHeartbeatResponse())
}

// send sends a heartbeat and returns the number of partitions by topic, or nil if the response has no assignment.
func (f *memberFixture) send(topics ...string) map[string]int {
	res := f.try(topics...)
	require.Zero(f.t, res.ErrorCode, stringOrEmpty(res.ErrorMessage))
	if f.epoch = res.MemberEpoch; res.Assignment == nil {
		return nil
	}
	assigned := make(map[string]int)
	for _, a := range res.Assignment.TopicPartitions {
		topic, ok := f.Meta.View().TopicByUUID(a.TopicID)
		require.True(f.t, ok)
		assigned[topic.Name] = len(a.Partitions)
	}
	return assigned
}

func (f *memberFixture) starts() (offsets []int64) {
	r := &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: f.group}}}
	for _, topic := range roundTrip(f.t, f.conn, r, kmsg.NewPtrDescribeShareGroupOffsetsResponse()).Groups[0].Topics {
		for _, p := range topic.Partitions {
			offsets = append(offsets, p.StartOffset)
		}
	}
	return offsets
}

func TestShareGroupStartsWhereItsLatestConfigSays(t *testing.T) {
	for reset, want := range map[string]int64{"earliest": 0, "latest": 3, "by_duration:PT1H": 3, "by_duration:P70000D": 0} {
		f := newMemberFixture(t)
		f.Meta.Lag = true
		f.configure(groupconfig.AutoOffsetReset, reset)
		f.Meta.Lag = false
		require.Equal(t, map[string]int{"t": 2}, f.send("t"))
		id, _ := f.Meta.View().PartitionID("t", 0)
		f.Store(t, id, "after the assignment")
		require.Equal(t, []int64{want, want}, f.starts(), reset)
	}
}

func TestShareAssignmentFollowsTopics(t *testing.T) {
	f := newMemberFixture(t)
	require.Equal(t, map[string]int{"t": 2}, f.send("t", "later", "t", "\xff"))
	require.Nil(t, f.send())
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "t", Partitions: 3}))
	id, _ := f.Meta.View().PartitionID("t", 2)
	f.Store(t, id, "in the new partition")
	require.Equal(t, map[string]int{"t": 3}, f.send())
	require.Equal(t, []int64{3, 3, 0}, f.starts())
	f.Meta.RecreateTopic(t, "t", 3)
	require.Equal(t, map[string]int{"t": 3}, f.send())
	require.Equal(t, []int64{0, 0, 0}, f.starts())

	f.Meta.CreateTopic(t, "later", 1, nil)
	f.Meta.SetDown(context.DeadlineExceeded)
	require.Nil(t, f.send(), "a member keeps working while the metadata is unavailable")
	f.Meta.SetDown(nil)
	require.Equal(t, map[string]int{"t": 3, "later": 1}, f.send())
	f.Meta.DeleteTopic(t, "t")
	require.Equal(t, map[string]int{"later": 1}, f.send())
	require.Equal(t, map[string]int{}, f.send([]string{}...))
}

func TestShareGroupNeverConsumesItsDeadLetters(t *testing.T) {
	f := newMemberFixture(t)
	f.send("t", "letters")
	f.configure(groupconfig.DeadLetterTopic, "letters")
	f.Meta.CreateTopic(t, "letters", 1, nil)
	require.Nil(t, f.send())
	require.Equal(t, codeInvalidRequest, f.try("t", "letters").ErrorCode)
	require.Len(t, f.starts(), 2)
}

func TestRejectedShareHeartbeatCreatesNoGroup(t *testing.T) {
	f := newMemberFixture(t)
	f.Meta.SetDown(context.DeadlineExceeded)
	require.Equal(t, codeCoordinatorLoading, f.try("t").ErrorCode)
	f.Meta.SetDown(nil)
	f.epoch = 7
	require.Equal(t, codeUnknownMember, f.try().ErrorCode)
	require.Equal(t, codeInvalidRequest, f.try(make([]string, 10_001)...).ErrorCode)
	f.Shards[0].Set(func() { f.Shards[0].LeaderID = "n2/r" })
	require.Equal(t, codeNotCoordinator, f.try("t").ErrorCode)
	for _, f.group = range []string{"", "\xff", "g.redrive", strings.Repeat("g", 1001)} {
		require.Equal(t, codeInvalidRequest, f.try("t").ErrorCode)
	}
	require.Zero(t, f.Meta.View().NumShareGroups())
}

func TestAlterShareOffsetsRejectsOnlyTheInvalidPartitions(t *testing.T) {
	f := newMemberFixture(t)
	alter := func(offsets ...int64) (codes []int16) {
		r := &kmsg.AlterShareGroupOffsetsRequest{GroupID: f.group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "t"}}}
		for i, offset := range offsets {
			r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: int32(i), StartOffset: offset})
		}
		for _, p := range roundTrip(t, f.conn, r, kmsg.NewPtrAlterShareGroupOffsetsResponse()).Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
		}
		return codes
	}
	require.Equal(t, []int16{codeOffsetOutOfRange}, alter(-2))
	require.Empty(t, f.starts())
	require.Equal(t, []int16{0, codeOffsetOutOfRange, codeUnknownTopicOrPartition}, alter(1, 4, 0))
	require.Equal(t, []int64{1, 3}, f.starts())
	require.Equal(t, []int16{0, 0}, alter(-1, 2))
	require.Equal(t, []int64{3, 2}, f.starts())
}

func TestShareGroupDescriptionOmitsHiddenTopics(t *testing.T) {
	f := newMemberFixture(t)
	f.send("t", "pad")
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeAccess{Mode: "enforce", AddAcls: []*metav1.Acl{
		{User: access.Anonymous, Host: "*", ResourceType: "group", Name: f.group, Operation: "read"},
		{User: access.Anonymous, Host: "*", ResourceType: "topic", Name: "t", Operation: "read"},
	}}))
	r := &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{f.group}}
	m := roundTrip(t, f.conn, r, kmsg.NewPtrShareGroupDescribeResponse()).Groups[0].Members[0]
	require.Equal(t, []string{"t"}, m.SubscribedTopicNames)
	require.Len(t, m.Assignment.TopicPartitions, 1)
	require.Equal(t, codeTopicAuthorization, f.try().ErrorCode)
}

func TestListGroupsTakesBarrierOnlyForQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Meta.CreateTopic(t, "t", 1, nil)
		conn := f.connect(t, false)
		barriers := func(types ...string) int {
			advance(t, time.Second)
			before := f.Meta.Barriers
			res := roundTrip(t, conn, &kmsg.ListGroupsRequest{Version: 5, TypesFilter: types}, kmsg.NewPtrListGroupsResponse())
			require.Zero(t, res.ErrorCode)
			return f.Meta.Barriers - before
		}
		require.Zero(t, barriers())
		require.Zero(t, barriers("consumer"))
		require.Positive(t, barriers("consumer", "Share"))
		f.Meta.CreateQueue(t, "q", nil, "t")
		require.Positive(t, barriers())
	})
}
