//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package queue

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

var member = Member{Group: "q", ID: "m"}

func upTo(n int) Limits {
	return Limits{MaxRecords: n, MaxBytes: 1 << 20, Exact: true, Wait: time.Minute}
}

// fetchJobs fetches from both partitions. The acknowledgements are for partition 0.
func (f *fixture) fetchJobs(ctx context.Context, se *Session, limits Limits, acks ...share.Acknowledgement) []PartitionFetch {
	parts := []PartitionFetch{{TopicID: f.jobs.UUID, Acquire: true, Acks: acks}, {TopicID: f.jobs.UUID, Partition: 1, Acquire: true}}
	se.Fetch(ctx, parts, limits)
	return parts
}

func accepted(offset int64) share.Acknowledgement {
	return share.Acknowledgement{First: offset, Last: offset, Actions: []share.Action{share.Accept}}
}

func firstDelivery(first, last int64) []share.Range {
	return []share.Range{{First: first, Last: last, Deliveries: 1}}
}

func TestFetchCommitsAcknowledgementsWithItsLocks(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", nil, "jobs")
		f.storeMany(f.ids[0], 20)
		se := f.NewSession(member)
		f.fetchJobs(f.ctx(), se, upTo(1))
		before := f.Shards[0].Replica().Raft().LastIndex()
		for offset := range int64(10) {
			p := f.fetchJobs(f.ctx(), se, upTo(1), accepted(offset))[0]
			require.NoError(t, p.AckErr)
			require.Equal(t, firstDelivery(offset+1, offset+1), p.Acquired)
			f.advance(time.Millisecond)
		}
		require.Equal(t, before+10, f.Shards[0].Replica().Raft().LastIndex())
		require.Equal(t, 11, f.counted("streamhouse_consumer_records_total", "jobs"))
	})
}

func TestFetchLimitsApplyToAllPartitions(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", nil, "jobs")
		for range 4 {
			f.storeMany(f.ids[0], 3)
		}
		se := f.NewSession(member)
		p := f.fetchJobs(f.ctx(), se, Limits{MaxRecords: 7, MaxBytes: 1 << 20, BatchSize: 4})[0]
		require.Equal(t, append(firstDelivery(0, 5), firstDelivery(6, 8)...), p.Acquired)
		require.EqualValues(t, p.Records.Bytes, f.metered.Load())
		f.storeMany(f.ids[1], 3)
		f.fetchJobs(f.ctx(), se, upTo(4))
		require.EqualValues(t, 13, f.stats(f.ids[0]).Locked+f.stats(f.ids[1]).Locked)
		se.Forget(f.jobs.UUID, 0)
		se.Close(f.ctx(), false)
		se.Close(f.ctx(), true)
		require.Zero(t, f.stats(f.ids[0]).Locked+f.stats(f.ids[1]).Locked)
	})
}

func TestSessionForgetsDeletedTopics(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		next := f.Meta.CreateTopic(t, "next", 1, nil)
		f.Meta.CreateQueue(t, "q", nil, "jobs", "next")
		se := f.NewSession(member)
		defer se.Close(f.ctx(), false)
		f.fetchJobs(f.ctx(), se, upTo(1))
		require.Len(t, se.leaders, 2)
		f.Meta.DeleteTopic(t, "jobs")
		se.Fetch(f.ctx(), []PartitionFetch{{TopicID: next.UUID, Acquire: true}}, upTo(1))
		require.Len(t, se.leaders, 1)
	})
}

func TestWaitingFetchGetsANewSubscription(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.storeMany(f.ids[0], 1)
		time.AfterFunc(time.Second, func() { f.Meta.CreateQueue(t, "q", nil, "jobs") })
		require.Equal(t, firstDelivery(0, 0), f.fetchJobs(f.ctx(), f.NewSession(member), upTo(1))[0].Acquired)
	})
}

func TestChangeDuringAFetchWithholdsItsRecords(t *testing.T) {
	for name, change := range map[string]func(*fixture, *Session){
		"queue denied": func(f *fixture, _ *Session) { f.revoke(readQueue) },
		"topic denied": func(f *fixture, _ *Session) { f.revoke(readTopic("jobs")) },
		"closed":       func(f *fixture, se *Session) { se.Close(f.ctx(), true) },
		"shutdown":     func(f *fixture, _ *Session) { f.reader.EndPolls() },
	} {
		t.Run(name, func(t *testing.T) {
			onLeader(t, func(t *testing.T, f *fixture) {
				f.Meta.CreateQueue(t, "q", nil, "jobs")
				f.enforce(readQueue, readTopic("jobs"))
				se, started := f.NewSession(member), time.Now()
				time.AfterFunc(time.Second, func() { change(f, se) })
				time.AfterFunc(2*time.Second, func() { f.storeMany(f.ids[0], 1) })
				p := f.fetchJobs(f.ctx(), se, upTo(1))[0]
				require.Zero(t, p.Records)
				require.Equal(t, strings.HasSuffix(name, "denied"), hasReason(p.Err, reason.PermissionDenied))
				require.LessOrEqual(t, time.Since(started), 2*time.Second)
				f.advance(time.Second)
				require.Equal(t, firstDelivery(0, 0), f.fetchJobs(f.operator(), f.NewSession(member), upTo(1))[0].Acquired)
			})
		})
	}
}

func TestFetchOverQuotaOnlyAcknowledges(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", nil, "jobs")
		f.enforce(readQueue, readTopic("jobs"))
		f.limitConsumers(1)
		f.storeMany(f.ids[0], 2)
		se := f.NewSession(member)
		f.fetchJobs(f.ctx(), se, upTo(1))
		require.Empty(t, f.fetchJobs(f.ctx(), se, upTo(1), accepted(0))[0].Acquired)
		require.Equal(t, share.Counts{Ready: 1}, f.stats(f.ids[0]).Counts)
	})
}

func TestFetchWaitsForTheMemoryOfALargeBatch(t *testing.T) {
	for _, size := range []int{5000, 50_000} { // The second exceeds the whole limit.
		onLeader(t, func(t *testing.T, f *fixture) {
			f.Meta.CreateQueue(t, "q", nil, "jobs")
			f.Store(t, f.ids[0], strings.Repeat("x", size))
			limiter, started := inflight.NewLimiter(6000), time.Now()
			other, response := limiter.WithResponse(f.ctx())
			require.True(t, inflight.TryReserve(other, 5000))
			time.AfterFunc(100*time.Millisecond, response.End)
			ctx, _ := limiter.WithPooledResponse(f.ctx())
			p := f.fetchJobs(ctx, f.NewSession(member), Limits{MaxRecords: 1, MaxBytes: 100, Wait: time.Second})[0]
			require.Equal(t, firstDelivery(0, 0), p.Acquired)
			require.GreaterOrEqual(t, time.Since(started), 100*time.Millisecond)
		})
	}
}

func TestDeadStoreDoesNotHoldUpAFetch(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", nil, "jobs")
		f.storeMany(f.ids[1], 1)
		f.Upload(t, f.ids[1], 1)
		f.History.Set(func() { f.History.Hangs = true })
		f.storeMany(f.ids[0], 1)
		se, started := f.NewSession(member), time.Now()
		require.Equal(t, firstDelivery(0, 0), f.fetchJobs(f.ctx(), se, upTo(5))[0].Acquired)
		require.Less(t, time.Since(started), 50*time.Millisecond)
		parts := f.fetchJobs(f.ctx(), se, Limits{MaxRecords: 1, MaxBytes: 100}, accepted(0))
		require.NoError(t, parts[0].AckErr)
		require.NoError(t, parts[1].Err)
		require.Less(t, time.Since(started), time.Second)
	})
}

func TestFetchNamesTheLeaderAfterAMove(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", nil, "jobs")
		f.setLeader(1, "n2/r")
		time.AfterFunc(100*time.Millisecond, f.Fence(t, f.ids[0]))
		parts := f.fetchJobs(f.ctx(), f.NewSession(member), upTo(1), accepted(0))
		brokertest.RequireReason(t, reason.Moved, parts[0].AckErr)
		brokertest.RequireReason(t, reason.NotLeader, parts[1].Err)
		require.Equal(t, []string{"n2", "n2"}, []string{parts[0].LeaderID, parts[1].LeaderID})
	})
}
