//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package queue

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

type redriven struct{ requeued, skipped, deleted int64 }

func (f *fixture) redrivePage(token string) (*streamhousev1.RedriveQueueResponse, error) {
	return f.Redrive(f.ctx(), &streamhousev1.RedriveQueueRequest{Name: "q", PageToken: token})
}

// redriveFrom runs a redrive to its end. It may be called on any goroutine.
func (f *fixture) redriveFrom(token string) (n redriven) {
	f.t.Helper()
	for range 100 {
		res, err := f.redrivePage(token)
		if err != nil {
			f.t.Error(err)
			break
		}
		n = redriven{n.requeued + res.GetRequeued(), n.skipped + res.GetSkipped(), n.deleted + res.GetDeleted()}
		if token = res.GetNextPageToken(); token == "" {
			break
		}
	}
	assert.Empty(f.t, token)
	return n
}

// killRecords creates the queue with n dead letters from each partition, and returns the partitions of the letters.
func (f *fixture) killRecords(n int) []uint64 {
	f.t.Helper()
	dead := f.createLetterTopic(2, nil)
	f.Meta.CreateQueue(f.t, "q", withLetters, "jobs")
	f.storeMany(f.ids[0], n)
	f.storeMany(f.ids[1], n)
	f.rejectAll()
	return dead
}

func TestRedriveCoversEachLetterOnce(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		f.killRecords(2)
		require.Equal(t, redriven{requeued: 4}, f.redriveFrom(""))
		again := f.drain()
		require.Equal(t, []int32{1, 1, 1, 1}, countsOf(again))
		f.mustSettle(accept, again[1:])
		require.Zero(t, f.redriveFrom(""))
		f.mustSettle(reject, again[:1])
		require.Empty(t, f.drain())
		require.Equal(t, redriven{requeued: 1}, f.redriveFrom(""))
		brokertest.RequireReason(t, reason.GroupNotFound, errorOf(f.Receive(f.ctx(), &streamhousev1.ReceiveRequest{Queue: "q.redrive"})))
	})
}

func TestRedriveEndsWithTheLettersOfItsFirstRequest(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.killRecords(1)
		f.storeRecords(dead[0], slices.Repeat(f.recordsOf(dead[0]), redrivePageLetters+6)...)
		first, err := f.redrivePage("")
		require.NoError(t, err)
		require.EqualValues(t, redrivePageLetters, first.GetRequeued()+first.GetSkipped())
		f.rejectAll()
		require.Equal(t, redriven{requeued: 1, skipped: 7}, f.redriveFrom(first.GetNextPageToken()))
		started := time.Now()
		require.Equal(t, redriven{requeued: 2}, f.redriveFrom(""))
		require.Less(t, time.Since(started), time.Second)
	})
}

func TestForgedLettersDeliverNothingHidden(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)[0]
		f.Meta.CreateQueue(t, "q", configs{groupconfig.DeadLetterTopic: "dead", groupconfig.IsolationLevel: "read_committed"}, "jobs")
		f.Script(t, f.ids[0], "p 1 a1 p 2")
		f.mustSettle(accept, f.drain()[1:])
		letters := []record.Record{{Value: []byte("no letter")}}
		for _, o := range []origin{{"other", "jobs", 0, 3}, {"q", "jobs", 2, 0}, {"q", "jobs", -1, 0}, {"q", "jobs", 0, -1}, {"q", "jobs", 0, 99}} {
			letters = append(letters, letterOf(o))
		}
		for _, offset := range []int64{0, 0, 1, 2, 4} { // locked, repeated, aborted, a marker and undecided
			letters = append(letters, letterOf(origin{"q", "jobs", 0, offset}))
			letters[len(letters)-1].TimestampMs = time.Now().UnixMilli()
		}
		f.storeRecords(dead, letters...)
		f.Script(t, dead, "7 a7")
		require.Equal(t, redriven{requeued: 3, skipped: 3, deleted: 3}, f.redriveFrom(""))
		require.Empty(t, f.drain())
	})
}

func TestRedriveReportsDeletedOriginals(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		table, dead := f.CreateCompactedTopic(t, "table"), f.createLetterTopic(1, nil)
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.CreateTopic{Name: "new", Uuid: slices.Repeat([]byte{9}, 16), Partitions: 1, TimeMs: time.Now().UnixMilli()}))
		f.Meta.CreateQueue(t, "q", withLetters, "table", "new")
		f.rejectAll()
		f.storeRecords(dead[0], letterOf(origin{"q", "gone", 0, 0}), letterOf(origin{"q", "new", 0, 0}))
		f.Compact(t, table, "b", 5)
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: table, LogStartOffset: 4}))
		for _, s := range f.Shards { // The uploads have truncated all partitions of the shard.
			s.Set(func() { clear(s.LocalLogStart) })
		}
		require.Equal(t, redriven{requeued: 13, deleted: 9}, f.redriveFrom(""))
		require.Len(t, f.drain(), 13)
	})
}

func TestDeniedRedriveLosesNoLetter(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.killRecords(1)
		needed := []access.ACL{readQueue, readTopic("dead"), readTopic("jobs")}
		f.enforce(needed...)
		for _, acl := range slices.Repeat(needed, 7) {
			f.revoke(acl)
			brokertest.RequireReason(t, reason.PermissionDenied, errorOf(f.redrivePage("")))
			f.grant(acl)
		}
		require.Empty(t, f.drain())
		require.Equal(t, redriven{requeued: 2}, f.redriveFrom(""))
	})
}

func TestConcurrentRedrivesShareTheLetters(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.killRecords(1200)
		var total atomic.Int64
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() { total.Add(f.redriveFrom("").requeued) })
		}
		wg.Wait()
		require.EqualValues(t, 2400, total.Load())
		require.Len(t, f.drain(), 2400)
	})
}

func TestInterruptedRedriveIsResumed(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.killRecords(1)
		ctx, cancel := context.WithCancel(f.ctx())
		f.Peers["n3"].BeforeResponse = map[string]func(){"RequeueRecords": cancel}
		require.NoError(t, errorOf(f.Redrive(ctx, &streamhousev1.RedriveQueueRequest{Name: "q"})))
		f.mustSettle(accept, f.drain()[:1])

		for range 7 { // More redrives than the default delivery limit crash with the other letter.
			f.advance(time.Minute)
			a, err := f.Shards[1].Queues().BeginAcquire(t.Context(), share.AcquireRequest{Key: share.Key{Group: "q.redrive", PartitionID: dead[1]}, MaxRecords: 1})
			require.NoError(t, err)
			require.NoError(t, errorOf(a.Wait(t.Context())))
			require.Equal(t, 1, a.Records)
		}
		require.Equal(t, redriven{requeued: 1}, f.redriveFrom(""))
		require.Len(t, f.drain(), 1)
	})
}

func TestRedriveRejectsBadInput(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		brokertest.RequireReason(t, reason.GroupNotFound, errorOf(f.redrivePage("")))
		f.Meta.CreateQueue(t, "plain", configs{groupconfig.DeadLetterEnable: "false"}, "jobs")
		brokertest.RequireReason(t, reason.InvalidField, errorOf(f.Redrive(f.ctx(), &streamhousev1.RedriveQueueRequest{Name: "plain"})))
		f.Meta.CreateQueue(t, "q", withLetters, "jobs")
		brokertest.RequireReason(t, reason.TopicNotFound, errorOf(f.redrivePage("")))
		f.createLetterTopic(1, nil)
		for _, token := range []string{"x", tokensOf("q").encode(kindRedrive, f.ids[0], 5)} {
			brokertest.RequireReason(t, reason.InvalidField, errorOf(f.redrivePage(token)))
		}
		require.Zero(t, f.redriveFrom(""))
	})
}

func TestHelperOfADeletedQueueIsHiddenAndSweptWithItsLetters(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		dead := f.killRecords(1)
		f.redriveFrom("")
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 2, Delete: true}))
		listed, err := f.LocalQueues(f.ctx(), true)
		require.NoError(t, err)
		require.Empty(t, listed)
		for _, id := range dead {
			f.SweepRedrives(t.Context())
			require.Equal(t, 1, f.Meta.View().NumShareGroups())
			f.deleteBefore(id, 1)
		}
		f.SweepRedrives(t.Context())
		require.Zero(t, f.Meta.View().NumShareGroups())
	})
}
