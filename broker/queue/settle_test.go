//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package queue

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// holdOneOfEach creates the queue, and returns one delivery from each partition, in order.
func (f *fixture) holdOneOfEach() (held deliveries) {
	f.t.Helper()
	f.Meta.CreateQueue(f.t, "q", nil, "jobs")
	for _, id := range f.ids {
		f.storeMany(id, 1)
		held = append(held, f.receive(1)[0])
	}
	return held
}

func TestSettleIsSafeToRepeat(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		held := f.holdOneOfEach()
		f.mustSettle(accept, held[:1])
		f.mustSettle(release, held[1:])
		again := f.drain()
		require.Equal(t, []int32{2}, countsOf(again))
		require.Equal(t, []reason.Reason{reason.AlreadySettled, reason.LockLost}, f.trySettle(release, held))
		require.Equal(t, []reason.Reason{reason.LockLost, reason.None, reason.AlreadySettled}, f.trySettle(accept, deliveries{held[1], again[0], again[0]}))
		require.Equal(t, 2, f.counted("streamhouse_consumer_errors_total", "membership"))
	})
}

func TestRenewalKeepsOnlyItsRecord(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", nil, "jobs")
		f.storeMany(f.ids[0], 2)
		held := f.receive(2)
		f.advance(20 * time.Second)
		res, err := f.Settle(f.ctx(), settleRequest(renew, held[:1]))
		require.NoError(t, err)
		require.EqualValues(t, 30_000, res.GetResults()[0].GetLockDurationMs())
		f.advance(20 * time.Second)
		require.Equal(t, []reason.Reason{reason.None, reason.LockLost}, f.trySettle(accept, held))
	})
}

func TestReleaseWaitsForItsDelay(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		req := settleRequest(release, f.holdOneOfEach())
		req.Settlements[0].DelayMs, req.Settlements[1].DelayMs = new(int64(5000)), new(int64(math.MaxInt64))
		started := time.Now()
		require.NoError(t, errorOf(f.Settle(f.ctx(), req)))
		got, err := f.tryReceive(2, time.Minute)
		require.NoError(t, err)
		require.Len(t, got, 1)
		require.InDelta(t, 5.1, time.Since(started).Seconds(), 0.101)
		require.EqualValues(t, 1, f.stats(f.ids[1]).Delayed)
	})
}

func TestSettleFollowsElectionsAndMoves(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		held := f.holdOneOfEach()
		f.setLeader(1, "")
		time.AfterFunc(time.Second, func() { f.setLeader(1, "n3/r") })
		time.AfterFunc(2*time.Second, f.Fence(t, f.ids[0]))
		f.mustSettle(renew, held)
		time.AfterFunc(time.Second, f.Fence(t, f.ids[1]))
		f.mustSettle(accept, held)
	})
}

func TestUnavailableShardFailsOnlyItsSettlements(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		held := f.holdOneOfEach()
		f.setLeader(1, "")
		started := time.Now()
		require.Equal(t, []reason.Reason{reason.None, reason.NoLeader}, f.trySettle(accept, held))
		require.Equal(t, maxSettleTimeout, time.Since(started))
		f.setLeader(1, "n2/r")
		f.mustSettle(accept, held[1:])
	})
}

func TestResetAndDeletionEndTheLocks(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		held := f.holdOneOfEach()
		f.Meta.Lag = true // The leaders issue receipts of a generation that this node does not know.
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 2, Restart: []*metav1.ShareOffset{{PartitionId: f.ids[0]}}}))
		again := f.receive(1)
		require.Equal(t, []reason.Reason{reason.LockLost}, f.trySettle(accept, held[:1]))
		f.Meta.SetDown(brokertest.ErrUnreachable)
		require.Equal(t, []reason.Reason{reason.NoLeader}, f.trySettle(accept, again))
		f.Meta.SetDown(nil)
		f.mustSettle(accept, again)
		f.Meta.DeleteTopic(t, "jobs")
		require.Equal(t, []reason.Reason{reason.LockLost}, f.trySettle(accept, held[1:]))
	})
}

func TestMalformedSettlementChangesNothing(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		held := f.holdOneOfEach()
		f.Meta.CreateQueue(t, "other", nil, "jobs")
		type request = streamhousev1.SettleRequest
		for _, damage := range []func(*request){
			func(r *request) { r.Queue = "other" },
			func(r *request) { r.Settlements[1] = nil },
			func(r *request) { r.Settlements[1].Receipt += "A" },
			func(r *request) { r.Settlements[1].Action = 0 },
			func(r *request) { r.Settlements[1].Action = 257 },
			func(r *request) { r.Settlements[1].DelayMs = new(int64(1)) },
			func(r *request) { r.Settlements[1].Action, r.Settlements[1].DelayMs = release, new(int64(-1)) },
			func(r *request) { r.Settlements = slices.Repeat(r.GetSettlements(), maxSettlements) },
		} {
			req := settleRequest(accept, held)
			damage(req)
			brokertest.RequireReason(t, reason.InvalidField, errorOf(f.Settle(f.ctx(), req)))
		}
		f.mustSettle(accept, held)
	})
}
