//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package admin

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/sharemembers"
	"github.com/streamhouse/streamhouse/shard/share"
)

// queueFixture has the topic "jobs", with one partition in each shard and three records in each, and the dead-letter topic
// "letters". Its helpers use the queue "q".
type queueFixture struct {
	*fixture
	t    *testing.T
	jobs *fsm.Topic
}

func withQueues(t *testing.T, test func(*testing.T, *queueFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &queueFixture{fixture: newFixture(t), t: t}
		f.Meta.FinishUpgrade(t)
		f.ServeQueues(f.QueueService())
		f.jobs = f.Meta.CreateTopic(t, "jobs", 2, nil)
		f.Meta.CreateTopic(t, "letters", 1, map[string]string{fsm.ConfigDeadLetters: "true"})
		for _, id := range f.jobs.PartitionIDs {
			f.Store(t, id, "a", "b", "c")
		}
		test(t, f)
	})
}

func (f *queueFixture) create(name string, config map[string]string, topics ...string) error {
	return errorOf(f.CreateQueue(f.t.Context(), &streamhousev1.CreateQueueRequest{Name: name, Topics: topics, Config: config}))
}

func (f *queueFixture) alter(r *streamhousev1.AlterQueueRequest) error {
	r.Name = "q"
	return errorOf(f.AlterQueue(f.t.Context(), r))
}

func (f *queueFixture) remove() error {
	return errorOf(f.DeleteQueue(f.t.Context(), &streamhousev1.DeleteQueueRequest{Name: "q"}))
}

func (f *queueFixture) state(ctx context.Context) *streamhousev1.DescribeQueueResponse {
	res, err := f.DescribeQueue(ctx, &streamhousev1.DescribeQueueRequest{Name: "q"})
	require.NoError(f.t, err)
	return res
}

func (f *queueFixture) starts() (offsets []int64) {
	for _, p := range f.state(f.t.Context()).GetPartitions() {
		offsets = append(offsets, p.GetStartOffset())
	}
	return offsets
}

func (f *queueFixture) lockAll() []*streamhousev1.Delivery {
	res, err := f.queues.Receive(f.t.Context(), &streamhousev1.ReceiveRequest{Queue: "q", MaxRecords: 100, Worker: "w"})
	require.NoError(f.t, err)
	require.Len(f.t, res.GetDeliveries(), 6)
	return res.GetDeliveries()
}

func (f *queueFixture) join(topics ...string) (leave func()) {
	table, err := f.Shards[f.Coordinator(f.t, "q")].GroupCoordinator().ShareMembers("q")
	require.NoError(f.t, err)
	require.NoError(f.t, errorOf(table.Heartbeat(f.Meta.View(), "q", &sharemembers.Member{ID: "m", Topics: topics})))
	return func() { table.Leave("q", "m") }
}

func lettersTo(topic string) map[string]string {
	return map[string]string{groupconfig.DeadLetterTopic: topic}
}

func toLatest() *streamhousev1.ResetQueueRequest {
	return &streamhousev1.ResetQueueRequest{Name: "q", To: &streamhousev1.ResetQueueRequest_Latest{Latest: true}}
}

func TestCreateQueueAppliesDefaultsAndExplainsRejections(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		f.Meta.CreateTopic(t, "__letters", 1, map[string]string{fsm.ConfigDeadLetters: "true"})
		for want, err := range map[string]error{
			"at least one topic":         f.create("q", nil),
			`"none" does not exist`:      f.create("q", nil, "jobs", "none"),
			"control characters":         f.create("q\n", nil, "jobs"),
			"reserved":                   f.create("q.redrive", nil, "jobs"),
			"unknown queue config":       f.create("q", map[string]string{groupconfig.ConsumerSessionTimeoutMs: "9000"}, "jobs"),
			"must be an integer":         f.create("q", map[string]string{groupconfig.ShareHeartbeatIntervalMs: "0"}, "jobs"),
			"must be earliest, latest":   f.create("q", map[string]string{groupconfig.AutoOffsetReset: "Earliest"}, "jobs"),
			"two underscores":            f.create("q", lettersTo("__letters"), "jobs"),
			"topic create none --config": f.create("q", lettersTo("none"), "jobs"),
			"topic alter pad --config":   f.create("q", lettersTo("pad"), "jobs"),
			"its own dead letters":       f.create("q", lettersTo("letters"), "letters"),
		} {
			require.ErrorContains(t, err, want)
		}
		require.NoError(t, f.create("q", nil, "jobs"))
		require.Equal(t, queueDefaults, f.Meta.View().GroupConfig("q"))
		require.EqualValues(t, 6, f.state(t.Context()).GetSummary().GetCounts().GetReady())
		brokertest.RequireReason(t, reason.QueueExists, f.create("q", nil, "jobs"))

		require.NoError(t, f.remove())
		f.Meta.Lag = true
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterGroupConfig{Group: "q", SetConfig: map[string]string{groupconfig.AutoOffsetReset: "latest"}}))
		require.NoError(t, f.create("q", nil, "jobs"))
		require.Equal(t, []int64{3, 3}, f.starts(), "an existing config takes precedence over the default")
	})
}

func TestDescribeQueueExplainsUnusableValues(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		unusable := map[string]string{groupconfig.DeliveryLimit: "5000", groupconfig.LockDurationMs: "7200000"}
		require.ErrorContains(t, f.create("q", unusable, "jobs"), "must be from 1 to 1000")
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterGroupConfig{Group: "q", SetConfig: unusable}))
		require.NoError(t, f.create("q", nil, "jobs"))
		require.NoError(t, f.alter(&streamhousev1.AlterQueueRequest{SetConfig: unusable}))
		require.ErrorContains(t, f.alter(&streamhousev1.AlterQueueRequest{SetConfig: map[string]string{groupconfig.AutoOffsetReset: "none"}}), "must be earliest")
		noted := make(map[string]string)
		for _, c := range f.state(t.Context()).GetConfigs() {
			if c.GetNote() != "" {
				noted[c.GetName()] = c.GetValue()
			}
		}
		require.Equal(t, map[string]string{groupconfig.DeliveryLimit: "1000", groupconfig.LockDurationMs: "3600000"}, noted)
	})
}

func TestQueuesRequireTheirFeatureLevel(t *testing.T) {
	f := &queueFixture{fixture: newFixture(t), t: t}
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelQueues-1)
	brokertest.RequireReason(t, reason.FeatureLevelTooLow, f.create("q", nil, "pad"))
}

func TestQueueAndConsumerGroupCannotShareAName(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		coordinator := f.Shards[f.Coordinator(t, "q")].GroupCoordinator()
		require.NoError(t, coordinator.CommitOffsets(t.Context(), "q", group.Committer{}, []group.Offset{{PartitionID: 1}}))
		brokertest.RequireReason(t, reason.WrongGroupType, f.create("q", nil, "jobs"))
		brokertest.RequireReason(t, reason.WrongGroupType, f.AlterShareOffsets(t.Context(), "q", nil))
		brokertest.RequireReason(t, reason.GroupNotFound, f.remove())
		require.NoError(t, errorOf(f.DeleteGroup(t.Context(), &streamhousev1.DeleteGroupRequest{Group: "q"})))

		require.NoError(t, f.create("q", nil, "jobs"))
		brokertest.RequireReason(t, reason.WrongGroupType, errorOf(f.DeleteGroup(t.Context(), &streamhousev1.DeleteGroupRequest{Group: "q"})))
		brokertest.RequireReason(t, reason.WrongGroupType, errorOf(f.DescribeGroup(t.Context(), &streamhousev1.DescribeGroupRequest{Group: "q"})))
	})
}

func TestAlterQueueChangesEverythingOrNothing(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		change := &streamhousev1.AlterQueueRequest{SetConfig: lettersTo("letters"), UnsetConfig: []string{groupconfig.AutoOffsetReset}, AddTopics: []string{"jobs"}}
		brokertest.RequireReason(t, reason.GroupNotFound, f.alter(change))
		require.NoError(t, f.create("q", nil, "letters"))
		require.ErrorContains(t, f.alter(change), "its own dead letters")
		change.RemoveTopics = []string{"jobs"}
		require.ErrorContains(t, f.alter(change), "both added and removed")
		require.Equal(t, queueDefaults, f.Meta.View().GroupConfig("q"))

		change.RemoveTopics = []string{"letters"}
		for range 2 { // A retry must not skip the new record.
			require.NoError(t, f.alter(change))
			require.Equal(t, []int64{3, 3}, f.starts())
			f.Store(t, f.jobs.PartitionIDs[0], "d")
		}
	})
}

func TestResetQueueRestartsTheSelectedPartitions(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("q", nil, "jobs"))
		f.lockAll()
		r := toLatest()
		requireReset := func(want ...int64) *streamhousev1.QueueReset {
			res, err := f.ResetQueue(t.Context(), r)
			require.NoError(t, err)
			require.Equal(t, want, f.starts())
			return res.GetPartitions()[0]
		}
		r.DryRun = true
		require.EqualValues(t, 3, requireReset(0, 0).GetOffset())
		r.DryRun = false
		requireReset(3, 3)
		r.Topic, r.Partitions, r.To = "jobs", []int32{1}, &streamhousev1.ResetQueueRequest_Offset{Offset: 2}
		require.EqualValues(t, 3, requireReset(3, 2).GetPreviousOffset())
		r.To = &streamhousev1.ResetQueueRequest_TimestampMs{TimestampMs: 6}
		requireReset(3, 3)
		r.Partitions, r.To = nil, &streamhousev1.ResetQueueRequest_Earliest{Earliest: true}
		requireReset(0, 0)
		require.EqualValues(t, 1, f.lockAll()[0].GetDeliveryCount())

		for want, bad := range map[string]*streamhousev1.ResetQueueRequest{
			"must be earliest": {To: &streamhousev1.ResetQueueRequest_Latest{}},
			"negative":         {To: &streamhousev1.ResetQueueRequest_Offset{Offset: -1}},
			"ends at offset 3": {To: &streamhousev1.ResetQueueRequest_Offset{Offset: 4}},
			"require a topic":  {To: r.GetTo(), Partitions: []int32{0}},
			"no partition 2":   {To: r.GetTo(), Topic: "jobs", Partitions: []int32{2}},
			"does not consume": {To: r.GetTo(), Topic: "pad"},
		} {
			bad.Name = "q"
			require.ErrorContains(t, errorOf(f.ResetQueue(t.Context(), bad)), want)
		}
	})
}

func TestQueueWithMembersRejectsResetsEvenAfterATakeover(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		f.Meta.CreateQueue(t, "q", nil, "jobs") // To the coordinator, this queue dates from before its term.
		deleted := make(chan error, 1)
		go func() { deleted <- f.remove() }()
		<-time.After(2 * time.Second)
		leave := f.join("jobs")
		for _, err := range []error{
			<-deleted, errorOf(f.ResetQueue(t.Context(), toLatest())), f.alter(&streamhousev1.AlterQueueRequest{RemoveTopics: []string{"jobs"}}),
			f.AlterShareOffsets(t.Context(), "q", nil), f.DeleteShareOffsets(t.Context(), "q", nil),
		} {
			brokertest.RequireReason(t, reason.GroupNotEmpty, err)
		}
		require.NoError(t, f.alter(&streamhousev1.AlterQueueRequest{SetConfig: lettersTo("letters")}))
		leave()
		require.NoError(t, f.remove())
	})
}

func TestRedriveHelperIsCountedHiddenAndKeptWhileItsLettersExist(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("q", lettersTo("letters"), "jobs"))
		reject := &streamhousev1.Settlement{Receipt: f.lockAll()[0].GetReceipt(), Action: streamhousev1.SettleAction_SETTLE_ACTION_REJECT}
		require.NoError(t, errorOf(f.queues.Settle(t.Context(), &streamhousev1.SettleRequest{Queue: "q", Settlements: []*streamhousev1.Settlement{reject}})))
		<-time.After(5 * time.Second)
		require.Equal(t, new(int64(1)), f.state(t.Context()).DeadLetters)
		before, err := f.ListQueues(t.Context(), &streamhousev1.ListQueuesRequest{})
		require.NoError(t, err)
		require.EqualValues(t, 1, before.GetQueues()[0].GetDeadLetters())
		redriven, err := f.RedriveQueue(t.Context(), &streamhousev1.RedriveQueueRequest{Name: "q"})
		require.NoError(t, err)
		require.EqualValues(t, 1, redriven.GetRequeued())
		require.Equal(t, new(int64(0)), f.state(t.Context()).DeadLetters)

		_, exists := f.Meta.View().ShareGroup(share.RedriveGroup("q"))
		require.True(t, exists)
		listed, err := f.ListQueues(t.Context(), &streamhousev1.ListQueuesRequest{})
		require.NoError(t, err)
		require.Len(t, listed.GetQueues(), 1)
		require.NoError(t, f.remove())

		require.NoError(t, f.create("q", lettersTo("letters"), "jobs"))
		require.Equal(t, new(int64(0)), f.state(t.Context()).DeadLetters)
		redriven, err = f.RedriveQueue(t.Context(), &streamhousev1.RedriveQueueRequest{Name: "q"})
		require.NoError(t, err)
		require.Zero(t, redriven.GetRequeued())
		f.Meta.DeleteTopic(t, "letters")
		require.NoError(t, f.remove())
		require.Zero(t, f.Meta.View().NumShareGroups())
		require.Empty(t, f.Meta.View().GroupConfig("q"))
	})
}

func TestListQueuesFiltersAndPages(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		for name, topic := range map[string]string{"a-Mail": "jobs", "b": "jobs", "c-mail": "pad", "d-mail": "jobs"} {
			require.NoError(t, f.create(name, nil, topic))
		}
		r := &streamhousev1.ListQueuesRequest{PageSize: 2, Filter: "MAIL"}
		for _, want := range []string{"a-Mail=6 c-mail=0", "d-mail=6"} {
			res, err := f.ListQueues(t.Context(), r)
			require.NoError(t, err)
			var got []string
			for _, q := range res.GetQueues() {
				got = append(got, fmt.Sprintf("%s=%d", q.GetName(), q.GetCounts().GetReady()))
			}
			require.Equal(t, want, strings.Join(got, " "))
			r.PageToken = res.GetNextPageToken()
		}
		require.Empty(t, r.GetPageToken())
	})
}

func TestUnsettledPagesCoverEveryRecordOnce(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("q", nil, "jobs", "pad"))
		f.lockAll()
		list := func(r *streamhousev1.ListUnsettledRequest) (got []string) {
			for r.Name = "q"; ; {
				res, err := f.ListUnsettled(t.Context(), r)
				require.NoError(t, err)
				require.LessOrEqual(t, len(res.GetRecords()), int(r.GetPageSize()))
				for _, u := range res.GetRecords() {
					got = append(got, fmt.Sprintf("%d/%d %s", u.GetPartition(), u.GetOffset(), u.GetHolder()))
				}
				if r.PageToken = res.GetNextPageToken(); r.GetPageToken() == "" {
					return got
				}
			}
		}
		all := []string{"0/0 w", "0/1 w", "0/2 w", "1/0 w", "1/1 w", "1/2 w"}
		for size := range int32(7) {
			require.Equal(t, all, list(&streamhousev1.ListUnsettledRequest{PageSize: size + 1}))
		}
		require.Equal(t, all[3:], list(&streamhousev1.ListUnsettledRequest{PageSize: 2, Topic: "jobs", Partition: new(int32(1))}))
		require.Empty(t, list(&streamhousev1.ListUnsettledRequest{State: streamhousev1.UnsettledState_UNSETTLED_STATE_DELAYED}))
		for _, bad := range []*streamhousev1.ListUnsettledRequest{
			{PageToken: "!"}, {PageToken: queuePageToken("jobs x")}, {PageSize: -1}, {State: 9}, {Partition: new(int32(0))}, {Topic: "letters"},
		} {
			bad.Name = "q"
			brokertest.RequireReason(t, reason.InvalidField, errorOf(f.ListUnsettled(t.Context(), bad)))
		}
	})
}

func TestQueueDescriptionIsPartialWithoutALeader(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("q", nil, "jobs"))
		number := f.Coordinator(t, "q")
		f.Shards[number].Set(func() { f.Shards[number].LeaderID = "" })
		d := f.state(t.Context())
		require.True(t, d.GetMembersUnavailable())
		require.True(t, d.GetPartitions()[number].GetUnavailable())
		require.EqualValues(t, 1, d.GetSummary().GetUnavailablePartitions())
		require.EqualValues(t, 3, d.GetSummary().GetCounts().GetReady())
		topics, err := f.ShareOffsets(t.Context(), "q", nil)
		require.NoError(t, err)
		require.Error(t, topics[0].Partitions[number].Err)
		require.EqualValues(t, 3, topics[0].Partitions[1-number].Lag)
		brokertest.RequireReason(t, reason.NoLeader, errorOf(f.ListUnsettled(t.Context(), &streamhousev1.ListUnsettledRequest{Name: "q"})))
		brokertest.RequireReason(t, reason.NoLeader, f.remove())
	})
}

func TestQueueDescriptionFollowsAMove(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("q", nil, "jobs"))
		f.lockAll()
		time.AfterFunc(time.Second/2, f.Fence(t, f.jobs.PartitionIDs[0]))
		require.EqualValues(t, 6, f.state(t.Context()).GetSummary().GetCounts().GetLocked())
	})
}

func TestQueueRequestsAreFilteredAndAudited(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("q", lettersTo("letters"), "jobs", "pad"))
		require.NoError(t, f.create("secret", nil, "pad"))
		f.lockAll()
		leave := f.join("jobs", "pad")
		var audit strings.Builder
		f.auth = auth.New(auth.Config{Metadata: f.Meta, Audit: slog.New(slog.NewTextHandler(&audit, nil))})
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeAccess{Mode: "enforce", AddAcls: []*metav1.Acl{
			{User: "u", Host: "*", ResourceType: "group", Name: "q", Operation: "read"},
			{User: "u", Host: "*", ResourceType: "topic", Name: "pad", Operation: "read"},
		}}))
		user, operator := auth.WithCall(t.Context(), auth.ForwardedCaller("u", "127.0.0.1"), "test"), auth.WithCall(t.Context(), auth.SocketCaller(), "test")
		responses := func(ctx context.Context) []string {
			dryRun := toLatest()
			dryRun.DryRun = true
			return []string{
				f.state(ctx).String(), fmt.Sprint(f.ListQueues(ctx, &streamhousev1.ListQueuesRequest{})), fmt.Sprint(f.ShareOffsets(ctx, "q", nil)),
				fmt.Sprint(f.ListUnsettled(ctx, &streamhousev1.ListUnsettledRequest{Name: "q"})), fmt.Sprint(f.ResetQueue(ctx, dryRun)),
			}
		}
		require.NotRegexp(t, `jobs|letters|secret|share\.`, fmt.Sprint(responses(user)))
		require.False(t, slices.ContainsFunc(responses(operator), func(text string) bool { return !strings.Contains(text, "jobs") }))

		leave()
		audit.Reset()
		require.NoError(t, errorOf(f.ResetQueue(operator, toLatest())))
		require.NoError(t, errorOf(f.RedriveQueue(operator, &streamhousev1.RedriveQueueRequest{Name: "q"})))
		require.NoError(t, errorOf(f.AlterQueue(operator, &streamhousev1.AlterQueueRequest{Name: "q", RemoveTopics: []string{"pad"}})))
		require.NoError(t, errorOf(f.DeleteQueue(operator, &streamhousev1.DeleteQueueRequest{Name: "q"})))
		require.NoError(t, errorOf(f.CreateQueue(user, &streamhousev1.CreateQueueRequest{Name: "q", Topics: []string{"pad"}})), "the defaults need no AlterConfigs")
		require.Regexp(t, `(?s)reset queue .*jobs/1=3.*redrive 0 .*alter queue .*delete queue .*user=u .*create queue`, audit.String())
	})
}
