//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package queue

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

func (f *fixture) restoreJobs(name string) {
	f.t.Helper()
	f.Meta.MustApply(f.t, fsm.NewCommand(&metav1.UndeleteTopic{Uuid: f.jobs.UUID[:], Name: name, Terms: map[uint32]uint64{0: 1, 1: 1}}))
	f.advance(2 * time.Second)
}

func TestRedriveHoldsTheLettersOfATrashedTopicAndFollowsItsRestore(t *testing.T) {
	for name, config := range map[string]configs{"copies": withCopies, "no copies": withLetters, "automatic": nil} {
		for _, restored := range []string{"jobs", "renamed"} {
			t.Run(name+"/"+restored, func(t *testing.T) {
				remotely(t, func(t *testing.T, f *fixture) {
					f.createLetterTopic(1, nil)
					f.Meta.CreateQueue(t, "q", config, "jobs")
					f.Store(t, f.ids[0], "a")
					f.rejectAll()
					f.Meta.TrashTopic(t, "jobs")
					if restored != "jobs" { // The successor must not get the job.
						f.Meta.MustApply(t, fsm.NewCommand(&metav1.CreateTopic{Name: "jobs", Uuid: []byte{15: 9}, Partitions: 2}))
						successor, _ := f.Meta.View().Topic("jobs")
						f.addTopic(successor)
					}
					require.ErrorContains(t, errorOf(f.redrivePage("")), "streamhouse topic undelete jobs")
					f.restoreJobs(restored)
					require.Equal(t, redriven{requeued: 1}, f.redriveFrom(""))
					got := f.drain()
					require.Len(t, got, 1)
					require.Equal(t, restored, got[0].GetTopic())
				})
			})
		}
	}
}

func TestRedriveFollowsARestoreForALetterWithoutATopicID(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)[0]
		f.Meta.CreateQueue(t, "q", withLetters, "jobs")
		f.Store(t, f.ids[0], "a")
		got := f.drain()
		f.mustSettle(accept, got)
		failure := &deadletter.Failure{Origin: deadletter.Origin{Queue: "q", Topic: "jobs"}, Original: got[0].GetRecord()}
		f.storeRecords(dead, storedRecord(deadletter.Encode(failure, deadletter.Format{})))
		f.Meta.TrashTopic(t, "jobs")
		require.ErrorContains(t, errorOf(f.redrivePage("")), "is in the trash")
		f.restoreJobs("renamed")
		require.Equal(t, redriven{requeued: 1}, f.redriveFrom(""))
	})
}

func TestRedriveReportsTrashedLettersAfterTheCountsOfOtherTopics(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		other := f.Meta.CreateTopic(t, "other", 1, nil)
		f.Meta.CreateQueue(t, "q", nil, "jobs", "other")
		f.Store(t, f.ids[0], "a")
		f.Store(t, other.PartitionIDs[0], "b")
		f.rejectAll()
		f.Meta.TrashTopic(t, "jobs")
		res, err := f.redrivePage("")
		require.NoError(t, err)
		require.EqualValues(t, 1, res.GetRequeued())
		require.ErrorContains(t, errorOf(f.redrivePage(res.GetNextPageToken())), "is in the trash")
	})
}

func TestLetterOfADeletedTopicWaitsUntilItIsSkipped(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.createLetterTopic(1, nil)
		f.Meta.CreateQueue(t, "q", withCopies, "jobs")
		f.Store(t, f.ids[0], "a")
		f.rejectAll()
		f.Meta.DeleteTopic(t, "jobs")
		brokertest.RequireReason(t, reason.TopicNotFound, errorOf(f.redrivePage("")))
		require.EqualValues(t, 1, f.waitingLetters())
		require.NoError(t, errorOf(f.Redrive(f.ctx(), &streamhousev1.RedriveQueueRequest{Name: "q", SkipUndeliverable: true})))
		require.Zero(t, f.waitingLetters())
	})
}

func TestUndeliverableLetterFailsTheRedriveAfterTheOthers(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)[0]
		f.Meta.CreateQueue(t, "q", withCopies, "jobs")
		f.storeRecords(dead, copyLetter(100, keyed("k", "gone")))
		f.storeRecords(f.ids[0], keyed("k", "present"))
		f.rejectAll()
		f.enforce(readQueue, readTopic("jobs"), readTopic("dead"))
		res, err := f.redrivePage("")
		require.NoError(t, err)
		require.EqualValues(t, 1, res.GetRequeued())
		require.ErrorContains(t, errorOf(f.redrivePage(res.GetNextPageToken())), "offset 100")
		require.EqualValues(t, 1, f.waitingLetters())
	})
}

func TestRedriveRunsAJobWithAMalformedDueTimeOnlyOnRequest(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", configs{groupconfig.DelayEnable: "true"}, "jobs")
		f.storeRecords(f.ids[0], record.Record{Headers: []record.Header{{Key: share.DeliverAtHeader, Value: []byte("2099-01-01T09:00:00")}}})
		require.Empty(t, f.drain())
		require.ErrorContains(t, errorOf(f.redrivePage("")), "--allow-incomplete")
		require.Empty(t, f.drain())
		require.NoError(t, errorOf(f.Redrive(f.ctx(), &streamhousev1.RedriveQueueRequest{Name: "q", AllowIncomplete: true})))
		require.Equal(t, []int64{0}, offsetsOf(f.drain()))
	})
}

func TestTopicThatHasNotOptedInIsNotTakenForLetters(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateTopic(t, "dead", 1, nil)
		f.Meta.CreateQueue(t, "q", withLetters, "jobs")
		f.runKeeper()
		require.Equal(t, 1, f.Meta.View().NumShareGroups())
	})
}

func TestRedriveNeedsAnEarlierTopicOnlyForItsWaitingLetters(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.createLetterTopic(1, nil)
		f.Meta.CreateQueue(t, "q", withLetters, "jobs")
		f.enforce(readQueue, readTopic("jobs"))
		f.Store(t, f.ids[0], "a")
		f.rejectAll()
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 2, UnsetConfig: []string{groupconfig.DeadLetterTopic}}))
		f.advance(2 * time.Second)
		f.Store(t, f.ids[0], "b")
		f.rejectAll()
		res, err := f.redrivePage("")
		require.NoError(t, err)
		require.EqualValues(t, 1, res.GetRequeued())
		require.ErrorContains(t, errorOf(f.redrivePage(res.GetNextPageToken())), "dead")

		f.grant(readTopic("dead"))
		require.Equal(t, redriven{requeued: 1}, f.redriveFrom(""))
		f.revoke(readTopic("dead"))
		require.Equal(t, redriven{}, f.redriveFrom(""))
	})
}
