package admin

import (
	"context"
	"encoding/hex"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

// newTrashFixture returns a fixture whose topic t is in the trash. It has three records of producer 7 in each of two
// shards.
func newTrashFixture(t *testing.T) (*fixture, *fsm.Topic) {
	t.Helper()
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.cfg.UndeleteWindow = time.Hour
	topic := f.createT(t, 2)
	for _, id := range topic.PartitionIDs {
		f.StoreBatch(t, id, brokertest.RawBatch(t, record.BuilderConfig{ProducerID: 7}, "a", "b", "c"))
	}
	coordinator := f.Shards[f.Coordinator(t, "billing")].GroupCoordinator()
	require.NoError(t, coordinator.CommitOffsets(t.Context(), "billing", group.Committer{}, []group.Offset{{PartitionID: topic.PartitionIDs[0]}}))
	require.NotZero(t, f.deleteT(t).GetExpiresMs())
	return f, topic
}

func (f *fixture) createT(t *testing.T, partitions int32) *fsm.Topic {
	t.Helper()
	topic, err := f.CreateOneTopic(t.Context(), NewTopic{Name: "t", Partitions: partitions})
	require.NoError(t, err)
	return topic
}

func (f *fixture) deleteT(t *testing.T) *streamhousev1.DeleteTopicResponse {
	t.Helper()
	res, err := f.DeleteTopic(t.Context(), &streamhousev1.DeleteTopicRequest{Name: "t"})
	require.NoError(t, err)
	return res
}

func idOf(t *fsm.Topic) string { return hex.EncodeToString(t.UUID[:4]) }

func TestRestoreReturnsTheTopicAndForgetsItsProducers(t *testing.T) {
	f, topic := newTrashFixture(t)
	list, err := f.ListDeletedTopics(t.Context(), &streamhousev1.ListDeletedTopicsRequest{})
	require.NoError(t, err)
	require.Len(t, list.GetTopics(), 1)
	require.Positive(t, list.GetTopics()[0].GetSizeBytes(), "the size includes the records that wait for their upload")
	require.Equal(t, time.Hour.Milliseconds(), list.GetTopics()[0].GetExpiresMs()-list.GetTopics()[0].GetDeletedMs())

	for _, validateOnly := range []bool{true, false} {
		res, err := f.UndeleteTopic(t.Context(), &streamhousev1.UndeleteTopicRequest{Name: "t", NewName: "u", ValidateOnly: validateOnly})
		require.NoError(t, err)
		require.Equal(t, []string{"billing"}, res.GetGroups())
		_, restored := f.Meta.View().Topic("u")
		require.Equal(t, !validateOnly, restored)
		for p := range f.Meta.View().PartitionsOf(topic) {
			require.Equal(t, validateOnly, f.Shards[p.Shard].HasProducer(p.ID, 7))
			require.Len(t, f.Shards[p.Shard].Batches(t, p.ID), 1)
		}
	}
}

func TestRestoreRejectsBadInput(t *testing.T) {
	f, first := newTrashFixture(t)
	second := f.createT(t, 1)
	f.deleteT(t)
	f.createT(t, 1)
	type request = streamhousev1.UndeleteTopicRequest
	for _, tc := range []struct {
		r       *request
		reason  reason.Reason
		message string
	}{
		{&request{Name: "nope"}, reason.TopicNotFound, "stays there for 1h"},
		{&request{}, reason.InvalidField, "name"},
		{&request{Name: "t"}, reason.InvalidField, idOf(second)},
		{&request{Name: "t", Id: "xyz!"}, reason.InvalidField, "hexadecimal"},
		{&request{Name: "t", Id: strings.Repeat("0", 32)}, reason.TopicNotFound, idOf(first)},
		{&request{Name: "t", Id: " " + strings.ToUpper(idOf(first))}, reason.TopicExists, "--as"},
		{&request{Name: "t", Id: idOf(first), NewName: ".."}, reason.InvalidField, "not a valid topic name"},
		{&request{Name: "t", Id: idOf(first), NewName: "u", SetConfig: map[string]string{"retention.ms": "x"}}, reason.InvalidField, "retention.ms"},
	} {
		_, err := f.UndeleteTopic(t.Context(), tc.r)
		brokertest.RequireReason(t, tc.reason, err)
		require.ErrorContains(t, err, tc.message)
	}
	require.Equal(t, 2, f.Meta.View().NumTrashedTopics())
}

func TestReplacementWaitsForTheMembersToStop(t *testing.T) {
	f, topic := newTrashFixture(t)
	successor := f.createT(t, 1)
	f.Store(t, successor.PartitionIDs[0], "x", "y")
	member := group.Spec{MemberID: "m", Topics: []string{"t"}}
	_, err := f.broker.Heartbeat(t.Context(), &broker.Heartbeat{Group: "g", Member: member, Sequence: 1})
	require.NoError(t, err)
	r := &streamhousev1.UndeleteTopicRequest{Name: "t", Replace: true}
	_, err = f.UndeleteTopic(t.Context(), r)
	brokertest.RequireReason(t, reason.GroupNotEmpty, err)
	require.ErrorContains(t, err, "members of: g")

	_, err = f.broker.RunGroupCommand(t.Context(), group.Command{Group: "g", Leave: &group.Leave{MemberID: "m"}})
	require.NoError(t, err)
	res, err := f.UndeleteTopic(t.Context(), r)
	require.NoError(t, err)
	require.EqualValues(t, 2, res.GetReplaced().GetOffsets())
	live, _ := f.Meta.View().Topic("t")
	require.Equal(t, topic.UUID, live.UUID)
	require.Equal(t, successor.UUID, trashedTopics(f.Meta.View(), "t")[0].UUID)
}

func TestRestoreWaitsForTheMembersThatMayHaveReadAnotherTopic(t *testing.T) {
	type request = streamhousev1.UndeleteTopicRequest
	for route, tc := range map[string]struct {
		// prepare runs while the first topic t is in the trash. name is the name under which it is then restored.
		prepare func(*testing.T, *fixture)
		name    string
		want    reason.Reason
	}{
		"no other topic has had the name": {func(*testing.T, *fixture) {}, "t", reason.None},
		"the successor is in the trash": {func(t *testing.T, f *fixture) {
			t.Helper()
			f.createT(t, 1)
			f.deleteT(t)
		}, "t", reason.GroupNotEmpty},
		"the successor was deleted permanently": {func(t *testing.T, f *fixture) {
			t.Helper()
			f.Meta.MustApply(t, fsm.NewCommand(f.createT(t, 1).DeleteCommand(1)))
		}, "t", reason.GroupNotEmpty},
		"the successor was renamed": {func(t *testing.T, f *fixture) {
			t.Helper()
			successor := f.createT(t, 1)
			f.deleteT(t)
			require.NoError(t, errorOf(f.UndeleteTopic(t.Context(), &request{Name: "t", Id: idOf(successor), NewName: "interim"})))
		}, "t", reason.GroupNotEmpty},
		"the new name was that of another topic": {func(t *testing.T, f *fixture) {
			t.Helper()
			require.NoError(t, errorOf(f.CreateOneTopic(t.Context(), NewTopic{Name: "u", Partitions: 1})))
			require.NoError(t, errorOf(f.DeleteTopic(t.Context(), &streamhousev1.DeleteTopicRequest{Name: "u"})))
		}, "u", reason.GroupNotEmpty},
	} {
		t.Run(route, func(t *testing.T) {
			f, topic := newTrashFixture(t)
			tc.prepare(t, f)
			member := group.Spec{MemberID: "m", Topics: []string{tc.name}}
			require.NoError(t, errorOf(f.broker.Heartbeat(t.Context(), &broker.Heartbeat{Group: "g", Member: member, Sequence: 1})))
			r := &request{Name: "t", Id: idOf(topic), NewName: tc.name}
			if tc.want != reason.None {
				brokertest.RequireReason(t, tc.want, errorOf(f.UndeleteTopic(t.Context(), r)))
				require.NoError(t, errorOf(f.broker.RunGroupCommand(t.Context(), group.Command{Group: "g", Leave: &group.Leave{MemberID: "m"}})))
			}
			require.NoError(t, errorOf(f.UndeleteTopic(t.Context(), r)))
		})
	}
}

func TestRenameDuringATransactionForgetsItsProducer(t *testing.T) {
	for _, level := range []uint32{fsm.FeatureLevelUndelete, fsm.FeatureLevelSafeDefaults} {
		f := newFixture(t)
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.SetFeatureLevel{Level: level}))
		f.cfg.UndeleteWindow = time.Hour
		topic := f.createT(t, 1)
		p, _ := f.Meta.View().Partition(topic.PartitionIDs[0])
		batch := shard.AppendBatch{
			PartitionID: p.ID, Transaction: &txn.Ref{ID: "app", Name: txn.Name{Producer: txn.Producer{ID: 7}}},
			Data: brokertest.RawBatch(t, record.BuilderConfig{ProducerID: 7, Transactional: true}, "a"),
		}
		require.NoError(t, errorOf(f.Shards[p.Shard].Append(t.Context(), []shard.AppendBatch{batch}, false)))
		require.True(t, f.Shards[p.Shard].HasProducer(p.ID, 7))
		f.deleteT(t)

		_, err := f.UndeleteTopic(t.Context(), &streamhousev1.UndeleteTopicRequest{Name: "t", NewName: "u"})
		if level < fsm.FeatureLevelSafeDefaults {
			brokertest.RequireReason(t, reason.FeatureLevelTooLow, err)
			continue
		}
		require.NoError(t, err)
		require.False(t, f.Shards[p.Shard].HasProducer(p.ID, 7))
	}
}

func TestPreviewOmitsTheJobsThatAQueueKeeps(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.cfg.UndeleteWindow = time.Hour
	id := f.createT(t, 1).PartitionIDs[0]
	for i := range uint64(2) {
		f.Store(t, id, "a", "b", "c")
		f.UploadAs(t, "c1/0/"+ulid.MustNew(ulid.Now()-10_000+i, nil).String()+".seg", id, 3*int64(i+1))
	}
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{
		Group: "q", Id: 1, SetConfig: map[string]string{groupconfig.BackoffMs: "1000"},
		Subscribe: []*metav1.ShareOffset{{PartitionId: id, Offset: 3}},
	}))
	f.deleteT(t)
	res, err := f.UndeleteTopic(t.Context(), &streamhousev1.UndeleteTopicRequest{
		Name: "t", ValidateOnly: true, SetConfig: map[string]string{fsm.ConfigRetentionMs: "1"},
	})
	require.NoError(t, err)
	require.EqualValues(t, 3, res.GetExpiringOffsets(), "only the finished jobs expire")
}

func TestPreviewNamesWhatTheRestoredTopicWouldLose(t *testing.T) {
	f, topic := newTrashFixture(t)
	f.UploadAs(t, "c1/0/"+ulid.MustNew(1000, nil).String()+".seg", topic.PartitionIDs[0], 3)
	res, err := f.UndeleteTopic(t.Context(), &streamhousev1.UndeleteTopicRequest{
		Name: "t", NewName: "u", ValidateOnly: true, SetConfig: map[string]string{fsm.ConfigRetentionMs: "1", fsm.ConfigValueValidation: "true"},
	})
	require.NoError(t, err)
	require.EqualValues(t, 3, res.GetExpiringOffsets())
	require.Equal(t, []string{"u-value"}, res.GetMissingSubjects())
}

func TestRestoreThatRetentionWouldDefeatNeedsAConfirmation(t *testing.T) {
	for name, tt := range map[string]struct {
		ages     []time.Duration // of the uploads at the deletion
		inTrash  time.Duration
		rejected bool
	}{
		"the oldest records expire": {[]time.Duration{55 * time.Minute, 0, 0}, 10 * time.Minute, false},
		"most records expire":       {[]time.Duration{55 * time.Minute, 55 * time.Minute, 0}, 10 * time.Minute, true},
		"long in the trash":         {[]time.Duration{55 * time.Minute, 0, 0}, 40 * time.Minute, true},
		"nothing expires":           {[]time.Duration{0}, 40 * time.Minute, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Meta.FinishUpgrade(t)
			topic, deleted := f.createT(t, 1), time.Now().Add(-tt.inTrash)
			f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{
				Name: "t", SetConfig: map[string]string{fsm.ConfigRetentionMs: "3600000"},
			}))
			for i, age := range tt.ages {
				f.Store(t, topic.PartitionIDs[0], "v")
				id := ulid.MustNew(ulid.Timestamp(deleted.Add(-age))+uint64(i), nil)
				f.UploadAs(t, "c1/0/"+id.String()+".seg", topic.PartitionIDs[0], int64(i+1))
			}
			deletion := topic.DeleteCommand(deleted.UnixMilli())
			deletion.ExpiresMs = deleted.Add(24 * time.Hour).UnixMilli()
			f.Meta.MustApply(t, fsm.NewCommand(deletion))

			r := &streamhousev1.UndeleteTopicRequest{Name: "t"}
			if tt.rejected {
				brokertest.RequireReason(t, reason.ConfirmationRequired, errorOf(f.UndeleteTopic(t.Context(), r)))
				r.Confirm = true
			}
			require.NoError(t, errorOf(f.UndeleteTopic(t.Context(), r)))
		})
	}
}

func TestRestoreNamesWhatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, topic := newTrashFixture(t)
		restore := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			return errorOf(f.UndeleteTopic(ctx, &streamhousev1.UndeleteTopicRequest{Name: "t"}))
		}
		f.Shards[1].Set(func() { f.Shards[1].LeaderID = "" })
		err := restore()
		brokertest.RequireReason(t, reason.NoLeader, err)
		require.ErrorContains(t, err, "shard 1")
		f.Shards[1].Set(func() { f.Shards[1].LeaderID = "n2/r" })

		finish := f.Fence(t, topic.PartitionIDs[0])
		require.ErrorContains(t, restore(), "until move 1")
		finish()
		require.NoError(t, restore())
	})
}

// Neither the source of a move, which has already sent the producers, nor a destination that has yet to adopt them can
// forget them.
func TestRestoreForgetsProducersThatHaveMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, topic := newTrashFixture(t)
		commit, arrive := f.FenceInSteps(t, topic.PartitionIDs[0])
		done := make(chan error)
		go func() { done <- errorOf(f.UndeleteTopic(t.Context(), &streamhousev1.UndeleteTopicRequest{Name: "t"})) }()
		for _, step := range []func(){commit, arrive} {
			<-time.After(time.Second)
			step()
		}
		require.NoError(t, <-done)
		p, _ := f.Meta.View().Partition(topic.PartitionIDs[0])
		require.False(t, f.Shards[p.Shard].HasProducer(p.ID, 7))
	})
}

func TestPermanentDeletionChoosesItsTopic(t *testing.T) {
	f, trashed := newTrashFixture(t)
	destroy := func(id string) error {
		return errorOf(f.DeleteTopicPermanently(t.Context(), &streamhousev1.DeleteTopicPermanentlyRequest{Name: "t", Id: id}))
	}
	require.ErrorContains(t, destroy(""), "choose it with --id: "+idOf(trashed))
	live := f.createT(t, 1)
	require.ErrorContains(t, destroy(""), "the trash has that name too")
	require.NoError(t, destroy(idOf(trashed)))
	require.Zero(t, f.Meta.View().NumTrashedTopics())
	require.False(t, f.Meta.View().PartitionClosed(live.PartitionIDs[0]))
	require.NoError(t, destroy(""))
	require.True(t, f.Meta.View().PartitionDeleted(live.PartitionIDs[0]))
}

func TestDeletionWithoutAWindowIsPermanent(t *testing.T) {
	for window, level := range map[time.Duration]uint32{0: fsm.FeatureLevelUndelete, time.Hour: fsm.FeatureLevelUndelete - 1} {
		f := newFixture(t)
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.SetFeatureLevel{Level: level}))
		f.cfg.UndeleteWindow = window
		topic := f.createT(t, 1)
		require.Zero(t, f.deleteT(t).GetExpiresMs())
		require.True(t, f.Meta.View().PartitionDeleted(topic.PartitionIDs[0]))
	}
}

// A request can find a topic, and describe it only after its deletion. A trashed partition can move, and a restore
// raises its epoch, so the former name would report epochs that its next topic does not reach.
func TestTopicThatLostItsNameIsDescribedWithoutPartitions(t *testing.T) {
	f, found := newTrashFixture(t)
	require.Empty(t, f.Topics.topicInfo(t.Context(), found).Partitions)

	_, err := f.UndeleteTopic(t.Context(), &streamhousev1.UndeleteTopicRequest{Name: "t", NewName: "other"})
	require.NoError(t, err)
	require.Empty(t, f.Topics.topicInfo(t.Context(), found).Partitions)
	restored, _ := f.Meta.View().Topic("other")
	require.Len(t, f.Topics.topicInfo(t.Context(), restored).Partitions, 2)
}
