//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package queue

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// redriveLeniently sends the request of a client without options, which must complete the redrive.
func (f *fixture) redriveLeniently() *streamhousev1.RedriveQueueResponse {
	f.t.Helper()
	res, err := f.Redrive(f.ctx(), &streamhousev1.RedriveQueueRequest{Name: "q"})
	require.NoError(f.t, err)
	require.Empty(f.t, res.GetNextPageToken())
	return res
}

func TestLetterOfADeletedTopicCountsAsDeleted(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.createLetterTopic(1, nil)
		f.Meta.CreateQueue(t, "q", withCopies, "jobs")
		f.Store(t, f.ids[0], "a")
		f.rejectAll()
		f.Meta.DeleteTopic(t, "jobs")
		res := f.redriveLeniently()
		require.Equal(t, []int64{1, 0}, []int64{res.GetDeleted(), res.GetWaiting()})
		require.Zero(t, f.waitingLetters())
	})
}

func TestUndeliverableLetterWaitsWithoutFailingTheRedrive(t *testing.T) {
	for name, obstacle := range map[string]func(*testing.T, *fixture){
		"no permission to write": func(_ *testing.T, f *fixture) { f.enforce(readQueue, readTopic("jobs"), readTopic("dead")) },
		"a compacted topic": func(t *testing.T, f *fixture) {
			f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "jobs", SetConfig: configs{fsm.ConfigCleanupPolicy: "compact,delete"}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			remotely(t, func(t *testing.T, f *fixture) {
				dead := f.createLetterTopic(1, nil)[0]
				f.Meta.CreateQueue(t, "q", withCopies, "jobs")
				f.storeRecords(dead, copyLetter(100, keyed("k", "gone")))
				f.storeRecords(f.ids[0], keyed("k", "present"))
				f.rejectAll()
				obstacle(t, f)
				for _, requeued := range []int64{1, 0} {
					res := f.redriveLeniently()
					require.Equal(t, []int64{requeued, 1, 1}, []int64{res.GetRequeued(), res.GetDeleted(), res.GetWaiting()})
					require.Contains(t, res.GetWaitingCause(), "offset 100")
					require.EqualValues(t, 1, f.waitingLetters())
				}
			})
		})
	}
}

func TestLetterOfATopicThatTheQueueLacksIsSkippedUntilItIsAdded(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)[0]
		f.Meta.CreateTopic(t, "other", 1, nil)
		f.Meta.CreateQueue(t, "q", withCopies, "other")
		f.storeRecords(dead, copyLetter(100, keyed("k", "job")))
		res := f.redriveLeniently()
		require.Equal(t, []int64{1, 0, 1}, []int64{res.GetSkipped(), res.GetDeleted(), res.GetWaiting()})
		f.addTopic(f.jobs)
		require.EqualValues(t, 1, f.redriveLeniently().GetCopied())
	})
}

func TestRedriveFailsIfItCannotExamineAllLetters(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)[0]
		f.Meta.CreateQueue(t, "q", withCopies, "jobs")
		redrive := func() error { return errorOf(f.Redrive(f.ctx(), &streamhousev1.RedriveQueueRequest{Name: "q"})) }
		f.storeRecords(dead, copyLetter(99, keyed("k", "gone")))
		f.enforce(readQueue, readTopic("dead"))
		brokertest.RequireReason(t, reason.PermissionDenied, redrive())

		f.grant(readTopic("jobs"))
		require.NoError(t, redrive())
		var letters []record.Record
		for i := range int64(f.Config("q").MaxLocks) {
			letters = append(letters, copyLetter(100+i, keyed("k", "gone")))
		}
		f.storeRecords(dead, letters...)
		brokertest.RequireReason(t, reason.PermissionDenied, redrive())
	})
}
