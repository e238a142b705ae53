//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package admin

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// settleWhere settles those of the deliveries that match.
func (f *queueFixture) settleWhere(all []*streamhousev1.Delivery, action streamhousev1.SettleAction, matches func(partition int32, offset int64) bool) {
	req := &streamhousev1.SettleRequest{Queue: "q"}
	for _, d := range all {
		if matches(d.GetPartition(), d.GetRecord().GetOffset()) {
			req.Settlements = append(req.Settlements, &streamhousev1.Settlement{Receipt: d.GetReceipt(), Action: action})
		}
	}
	require.NoError(f.t, errorOf(f.queues.Settle(f.t.Context(), req)))
}

func (f *queueFixture) dropped() *streamhousev1.QueueDrops {
	return f.state(f.t.Context()).GetSummary().GetDropped()
}

func TestResetCountsOnlyTheUnsettledRecordsThatItSkips(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("q", map[string]string{groupconfig.DeadLetterEnable: "false"}, "jobs"))
		f.settleWhere(f.lockAll(), streamhousev1.SettleAction_SETTLE_ACTION_REJECT, func(_ int32, offset int64) bool { return offset == 1 })
		f.Store(t, f.jobs.PartitionIDs[0], "d", "e", "f")
		for offset, want := range []int64{0, 1, 1, 2, 3, 4, 5} {
			res, err := f.ResetQueue(t.Context(), &streamhousev1.ResetQueueRequest{
				Name: "q", Topic: "jobs", Partitions: []int32{0}, DryRun: true, To: &streamhousev1.ResetQueueRequest_Offset{Offset: int64(offset)},
			})
			require.NoError(t, err)
			require.Equal(t, want, res.GetPartitions()[0].GetSkipped(), "offset %d", offset)
		}
		require.Zero(t, f.dropped().GetSkipped())

		for range 2 { // A retry skips nothing.
			require.NoError(t, errorOf(f.ResetQueue(t.Context(), toLatest())))
			require.EqualValues(t, 7, f.dropped().GetSkipped())
			require.EqualValues(t, 2, f.dropped().GetFailed(), "the reset keeps the drops that were not saved yet")
		}
		<-time.After(time.Minute)
		f.Store(t, f.jobs.PartitionIDs[1], "d", "e")
		require.NoError(t, f.AlterShareOffsets(t.Context(), "q", []ShareTopic{{Name: "jobs", Partitions: []ShareOffset{{Partition: 1, Offset: 4}}}}))
		listed, err := f.ListQueues(t.Context(), &streamhousev1.ListQueuesRequest{})
		require.NoError(t, err)
		require.EqualValues(t, 8, listed.GetQueues()[0].GetDropped().GetSkipped())
		require.InDelta(t, time.Now().UnixMilli(), f.dropped().GetLastMs(), 10_000)
	})
}

func TestDefaultQueueReportsItsAutomaticLettersAndTheirDeletion(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		const name = "__dead.jobs"
		require.NoError(t, f.create("q", nil, "jobs"))
		summary := f.state(t.Context()).GetSummary()
		require.Equal(t, []any{name, new(int64(0))}, []any{summary.GetDeadLetterTopic(), summary.DeadLetters})
		require.ErrorContains(t, errorOf(f.CreateOneTopic(t.Context(), NewTopic{Name: name, Partitions: 1})), "reserved")

		f.settleWhere(f.lockAll(), streamhousev1.SettleAction_SETTLE_ACTION_REJECT, func(int32, int64) bool { return true })
		<-time.After(5 * time.Second)
		require.Equal(t, new(int64(6)), f.state(t.Context()).DeadLetters)
		require.Nil(t, f.dropped())
		require.ErrorContains(t, errorOf(f.AlterOneTopic(t.Context(), TopicChange{Name: name, Partitions: 2})), "reserved")

		for _, id := range f.jobs.PartitionIDs {
			f.Meta.MustApply(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: id, LogStartOffset: 3}))
		}
		lower := TopicChange{Name: "jobs", Set: map[string]string{fsm.ConfigRetentionMs: "1000"}}
		require.ErrorContains(t, errorOf(f.AlterOneTopic(t.Context(), lower)), "and its dead letters", "only the letters are left")

		id, _ := f.Meta.View().PartitionID(name, 0)
		start, _ := f.Meta.View().ShareStart("q.redrive", id)
		saved := &metav1.ShareOffset{PartitionId: id, Generation: start.Generation, Offset: 6, Drops: &metav1.ShareDrops{Deleted: 4, Failed: 2}}
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.SaveShareOffsets{Group: "q.redrive", Offsets: []*metav1.ShareOffset{saved}}))
		require.EqualValues(t, 6, f.dropped().GetDeleted())
	})
}

func TestRemovalsAuditTheLettersThatNoLongerWait(t *testing.T) {
	for name, remove := range map[string]func(*queueFixture) error{
		"queue": (*queueFixture).remove,
		"topic": func(f *queueFixture) error {
			return errorOf(f.AlterQueue(f.t.Context(), &streamhousev1.AlterQueueRequest{Name: "q", RemoveTopics: []string{"jobs"}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withQueues(t, func(t *testing.T, f *queueFixture) {
				require.NoError(t, f.create("q", nil, "jobs"))
				f.settleWhere(f.lockAll(), streamhousev1.SettleAction_SETTLE_ACTION_REJECT, func(int32, int64) bool { return true })
				<-time.After(5 * time.Second)
				var audit strings.Builder
				f.auth = auth.New(auth.Config{Metadata: f.Meta, Audit: slog.New(slog.NewTextHandler(&audit, nil))})
				require.NoError(t, remove(f))
				require.Contains(t, audit.String(), "let 6 waiting dead letters expire")
			})
		})
	}
}

func TestTrimRecordsItsTimeForTheLetters(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		f.Meta.CreateTopic(t, "__dead.jobs", 1, nil)
		req := &streamhousev1.TrimTopicRequest{Name: "jobs", BeforeOffsets: map[int32]int64{1: 3}, BeforeMs: -1}
		require.ErrorContains(t, errorOf(f.TrimTopic(t.Context(), req)), "before_ms")
		req.BeforeMs = 7
		require.NoError(t, errorOf(f.TrimTopic(t.Context(), req)))
		letters, _ := f.Meta.View().Topic("__dead.jobs")
		require.Empty(t, letters.Erasure.GetTrimmed())
		require.EqualValues(t, 7, letters.Erasure.GetTrimmedByTime()[1].GetBeforeMs())
	})
}

func TestFirstOffsetsOfAShareGroupSkipNothing(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.AlterShareOffsets(t.Context(), "q", []ShareTopic{{Name: "jobs", Partitions: []ShareOffset{{Offset: 2}}}}))
		require.Nil(t, f.dropped())
	})
}

func TestResetWithoutALeaderCountsEveryOffsetThatMayBeUnsettled(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("q", nil, "jobs"))
		p, _ := f.Meta.View().Partition(f.jobs.PartitionIDs[0])
		f.Shards[p.Shard].Set(func() { f.Shards[p.Shard].LeaderID = "" })
		c := &metav1.ChangeShareGroup{Group: "q", Restart: []*metav1.ShareOffset{{PartitionId: p.ID, Offset: 2}}}
		f.accountForReset(t.Context(), f.Meta.View(), c)
		require.EqualValues(t, 2, c.GetRestart()[0].GetDrops().GetSkipped())
	})
}

func TestDeletedTopicIsReportedUntilItIsRemoved(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("q", nil, "jobs", "pad"))
		f.Meta.DeleteTopic(t, "jobs")
		f.Meta.RecreateTopic(t, "pad", 1)
		require.Equal(t, []string{"jobs", "pad"}, f.state(t.Context()).GetSummary().GetDeletedTopics())
		brokertest.RequireReason(t, reason.TopicNotFound, f.alter(&streamhousev1.AlterQueueRequest{RemoveTopics: []string{"never"}}))
		require.NoError(t, f.alter(&streamhousev1.AlterQueueRequest{RemoveTopics: []string{"pad"}}))

		f.enforce("group q read", "topic pad read")
		user, operator := auth.WithCall(t.Context(), auth.ForwardedCaller("u", "127.0.0.1"), "test"), auth.WithCall(t.Context(), auth.SocketCaller(), "test")
		require.Empty(t, f.state(user).GetSummary().GetDeletedTopics())
		forget := &streamhousev1.AlterQueueRequest{Name: "q", RemoveTopics: []string{"jobs"}}
		brokertest.RequireReason(t, reason.PermissionDenied, errorOf(f.AlterQueue(user, forget)))
		require.Equal(t, []string{"jobs"}, f.state(operator).GetSummary().GetDeletedTopics())
		require.NoError(t, errorOf(f.AlterQueue(operator, forget)))
		require.Empty(t, f.state(operator).GetSummary().GetDeletedTopics())
	})
}

// enforce enforces permissions, and gives them to user "u". Each grant has a resource type, a name and an operation.
func (f *queueFixture) enforce(grants ...string) {
	c := &metav1.ChangeAccess{Mode: "enforce"}
	for _, grant := range grants {
		words := strings.Fields(grant)
		c.AddAcls = append(c.AddAcls, &metav1.Acl{User: "u", Host: "*", ResourceType: words[0], Name: words[1], Operation: words[2]})
	}
	f.auth = auth.New(auth.Config{Metadata: f.Meta})
	f.Meta.MustApply(f.t, fsm.NewCommand(c))
}

func TestRecordsBehindATransactionAreCounted(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		id := f.Meta.CreateTopic(t, "held", 1, nil).PartitionIDs[0]
		f.Script(t, id, "p 1 p p")
		require.NoError(t, f.create("q", nil, "held"))
		d := f.state(t.Context())
		require.EqualValues(t, 3, d.GetSummary().GetCounts().GetBlocked())
		require.EqualValues(t, 3, d.GetPartitions()[0].GetBehindTransaction())
	})
}

func TestPartitionsAreAddedOnlyIfTheOrderByKeySurvives(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		grow := func(options TopicOptions, partitions int32) error {
			return f.AlterTopics(t.Context(), []TopicChange{{Name: "jobs", Partitions: partitions}}, options)[0].Err
		}
		validate := TopicOptions{KafkaRules: true, ValidateOnly: true}
		require.NoError(t, f.create("unordered", nil, "jobs"))
		require.NoError(t, f.create("q", map[string]string{groupconfig.Ordering: "key"}, "jobs"))
		for _, options := range []TopicOptions{{}, validate} {
			err := grow(options, 4)
			require.Equal(t, "partitions", brokertest.RequireReason(t, reason.InvalidField, err)["field"])
			require.Regexp(t, `"q" has order by key, and has unsettled records.*stop the producers.*--order-by-key=false`, err.Error())
		}
		require.NoError(t, grow(TopicOptions{}, 2), "the count stays")
		require.NoError(t, f.AlterTopics(t.Context(), []TopicChange{{Name: "pad", Partitions: 9}}, validate)[0].Err)

		const accept = streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT
		all := func(int32, int64) bool { return true }
		f.settleWhere(f.lockAll(), accept, all)
		result := make(chan error, 1)
		go func() { result <- grow(TopicOptions{}, 4) }()
		<-time.After(quietTime / 2)
		f.Store(t, f.jobs.PartitionIDs[0], "d")
		res, err := f.queues.Receive(t.Context(), &streamhousev1.ReceiveRequest{Queue: "q"})
		require.NoError(t, err)
		f.settleWhere(res.GetDeliveries(), accept, all)
		require.ErrorContains(t, <-result, "producers are still writing")

		require.NoError(t, grow(validate, 4))
		leader := f.Shards[1].LeaderID
		f.Shards[1].Set(func() { f.Shards[1].LeaderID = "" })
		require.ErrorContains(t, grow(TopicOptions{}, 4), "is unknown")
		f.Shards[1].Set(func() { f.Shards[1].LeaderID = leader })

		f.Store(t, f.jobs.PartitionIDs[0], "e")
		require.NoError(t, f.alter(&streamhousev1.AlterQueueRequest{SetConfig: map[string]string{groupconfig.Ordering: "none"}}))
		require.NoError(t, grow(TopicOptions{}, 4))
	})
}

func TestKeyOrderErrorNamesNoHiddenQueue(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("secret", map[string]string{groupconfig.Ordering: "key"}, "jobs"))
		f.enforce("topic jobs alter")
		user := auth.WithCall(t.Context(), auth.ForwardedCaller("u", "127.0.0.1"), "test")
		err := f.AlterTopics(user, []TopicChange{{Name: "jobs", Partitions: 4}}, TopicOptions{})[0].Err
		require.ErrorContains(t, err, "order by key")
		require.NotContains(t, err.Error(), "secret")
	})
}

func TestPartitionsAreAddedOnlyIfNoOrderedLetterWaits(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		config := lettersTo("letters")
		config[groupconfig.Ordering] = "key"
		require.NoError(t, f.create("q", config, "jobs"))
		all := func(int32, int64) bool { return true }
		grow := func(topic string) error {
			return f.AlterTopics(t.Context(), []TopicChange{{Name: topic, Partitions: 9}}, TopicOptions{KafkaRules: true, ValidateOnly: true})[0].Err
		}
		f.settleWhere(f.lockAll(), streamhousev1.SettleAction_SETTLE_ACTION_REJECT, all)
		<-time.After(5 * time.Second)
		for _, topic := range []string{"jobs", "letters"} {
			require.Regexp(t, `has dead letters.*queue redrive.*--order-by-key=false`, grow(topic))
		}
		require.NoError(t, errorOf(f.RedriveQueue(t.Context(), &streamhousev1.RedriveQueueRequest{Name: "q"})))
		f.settleWhere(f.lockAll(), streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT, all)
		require.NoError(t, grow("jobs"))
		require.NoError(t, grow("letters"))
	})
}

func TestSlowCountOfLettersLeavesTimeForTheDescription(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) {
		require.NoError(t, f.create("q", lettersTo("letters"), "jobs"))
		letters, _ := f.Meta.View().Topic("letters")
		p, _ := f.Meta.View().Partition(letters.PartitionIDs[0])
		f.Store(t, p.ID, "cold")
		f.Upload(t, p.ID, 1)
		f.Shards[p.Shard].Set(func() { f.Shards[p.Shard].LocalLogStart = map[string]int64{"n1": 1, "n2": 1, "n3": 1} })
		f.History.Set(func() { f.History.Hangs = true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Nil(t, f.state(ctx).DeadLetters)
		require.NoError(t, ctx.Err())
	})
}
