package kafka

import (
	"math"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/queue"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/shard/share"
)

func TestShareSessionEpochs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a", "b", "c")
		a := f.client("a")
		require.Equal(t, codeInvalidShareSessionEpoch, a.accept(0).ErrorCode)
		require.Equal(t, codeShareSessionNotFound, a.fetch(atEpoch(1)).ErrorCode)
		require.Equal(t, "0-2#1", a.acquire(atEpoch(0)))
		reg := prometheus.NewRegistry()
		registerShareSessionGauge(reg, f.shareSessions)
		require.InDelta(t, 1, testutil.ToFloat64(reg), 0)
		require.Equal(t, codeInvalidShareSessionEpoch, a.fetch(atEpoch(2)).ErrorCode)
		require.Empty(t, a.fetch(atEpoch(1)).Topics)
		require.Zero(t, a.accept(0).Topics[0].Partitions[0].ErrorCode)

		f.shareSessions.sessions[queue.Member{Group: "q", ID: "a"}].epoch = math.MaxInt32
		require.Empty(t, a.acquire(atEpoch(math.MaxInt32)))
		require.Empty(t, a.acquire(atEpoch(1)))

		require.Empty(t, a.acquire(atEpoch(closingEpoch), acking(1, 1, share.Accept)))
		require.Zero(t, testutil.ToFloat64(reg))
		require.Equal(t, "2-2#2", f.client("b").acquire())
	})
}

func TestNewShareSessionInheritsLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a", "b")
		old, current, other := f.client("a"), f.client("a"), f.client("b")
		require.Equal(t, "0-1#1", old.acquire())
		started := time.Now()
		old.send(waitingMs(20_000))
		require.Empty(t, current.acquire())
		require.Less(t, time.Since(started), time.Second, "the abandoned fetch is interrupted")
		old.disconnect()
		require.Empty(t, other.acquire())
		require.Empty(t, current.acquire(acking(0, 0, share.Accept)))
		current.disconnect()
		require.Equal(t, "1-1#2", other.acquire())
	})
}

func TestDisconnectEndsAWaitingShareFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a")
		a := f.client("a")
		require.Equal(t, "0-0#1", a.acquire())
		a.send(waitingMs(20_000))
		a.disconnect()
		require.Zero(t, f.shareSessions.count())
		f.store("b")
		require.Equal(t, "0-0#2 1-1#1", f.client("b").acquire())
	})
}

// The watch for a disconnect must not consume a request that follows the fetch.
func TestRequestBehindAWaitingShareFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		a := f.client("a")
		a.send(waitingMs(20_000))
		sendRequest(t, a, kmsg.NewPtrApiVersionsRequest())
		f.store("a")
		require.Equal(t, "0-0#1", lockedRanges(t, a.receive()))
		require.NotEmpty(t, readResponse(t, a, 1, &kmsg.ApiVersionsResponse{}).ApiKeys)
	})
}

// A member that has only lost its connection may still be working on its record.
func TestLostSessionKeepsItsLocksInAnOrderedQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, map[string]string{groupconfig.Ordering: "key", groupconfig.LockDurationMs: "3000"})
		f.store("a")
		a, b := f.client("a"), f.client("b")
		require.Equal(t, "0-0#1", a.acquire())
		a.disconnect()
		require.Empty(t, b.acquire())
		require.Equal(t, "0-0#2", b.acquire(waitingMs(5000)))
		require.Empty(t, b.acquire(atEpoch(closingEpoch)))
		require.Equal(t, "0-0#3", f.client("c").acquire())
	})
}

func TestForgottenPartitionKeepsItsLocksUntilTheSessionEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a", "b")
		a, b := f.client("a"), f.client("b")
		require.Equal(t, "0-1#1", a.acquire())
		f.store("c")
		require.Empty(t, a.acquire(acking(0, 0, share.Accept), func(r *kmsg.ShareFetchRequest) {
			r.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: f.topic.UUID, Partitions: []int32{0}}}
		}))
		require.Equal(t, "2-2#1", b.acquire())
		a.disconnect()
		require.Equal(t, "1-1#2", b.acquire())
	})
}

func TestIdleShareSessionOutlivesItsLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		a := f.client("a")
		require.Empty(t, a.acquire())
		advance(t, time.Minute)
		require.Empty(t, a.acquire())
		advance(t, shareIdleTimeout+29*time.Second)
		require.Equal(t, 1, f.shareSessions.count())
		advance(t, 2*time.Second)
		require.Equal(t, codeShareSessionNotFound, a.fetch().ErrorCode)
		require.Zero(t, f.shareSessions.bytes)
	})
}

func TestShareSessionBelongsToItsUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a")
		owner := shareCaller{member: queue.Member{Group: "q", ID: "a"}, user: "alice", conn: new(conn)}
		turn, code := f.shareSessions.begin(owner, openingEpoch, func() {})
		require.Zero(t, code)
		f.shareSessions.end(t.Context(), turn, 0)
		anonymous := f.client("a")
		for _, epoch := range []int32{closingEpoch, 1, openingEpoch} {
			require.Equal(t, codeGroupAuthorization, anonymous.fetch(atEpoch(epoch)).ErrorCode)
		}
		require.Equal(t, codeGroupAuthorization, anonymous.accept(0).ErrorCode)
		f.shareSessions.disconnect(t.Context(), owner.conn)
		require.Equal(t, "0-0#1", anonymous.acquire(atEpoch(openingEpoch)))
	})
}

// A session that opens while its predecessor is closing waits for the release, and survives it.
func TestShareSessionOpensAfterAClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a")
		require.Equal(t, "0-0#1", f.client("a").acquire())
		closing, code := f.shareSessions.begin(shareCaller{member: queue.Member{Group: "q", ID: "a"}}, closingEpoch, func() {})
		require.Zero(t, code)
		a := f.client("a")
		a.send()
		advance(t, time.Second)
		f.shareSessions.end(t.Context(), closing, 0)
		require.Equal(t, "0-0#2", lockedRanges(t, a.receive()))
		require.Empty(t, a.acquire(acking(0, 0, share.Accept)))
	})
}

func TestShareSessionCountIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		a, crowd := f.client("a"), new(conn)
		require.Empty(t, a.acquire())
		for i := range maxShareSessions - 1 {
			turn, code := f.shareSessions.begin(shareCaller{member: queue.Member{Group: "q", ID: strconv.Itoa(i)}, conn: crowd}, openingEpoch, func() {})
			require.Zero(t, code)
			f.shareSessions.end(t.Context(), turn, 0)
		}
		started := time.Now()
		require.Equal(t, codeShareSessionLimit, f.client("b").fetch().ErrorCode)
		require.Equal(t, 500*time.Millisecond, time.Since(started))
		require.Empty(t, a.acquire(atEpoch(openingEpoch)), "a member can replace its session")
		f.shareSessions.disconnect(t.Context(), crowd)
		require.Empty(t, f.client("b").acquire())
	})
}

func TestShareSessionMemoryIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		a := f.client("")
		for i := range maxShareSessionBytes / sessionPartitionBytes / maxSharePartitions {
			a.member = strconv.Itoa(i)
			require.Empty(t, a.acquire(atEpoch(openingEpoch), withoutRecords, listing(0, maxSharePartitions)))
		}
		require.Equal(t, codeShareSessionLimit, f.client("b").fetch(listing(0, maxSharePartitions)).ErrorCode)
		require.Equal(t, codeShareSessionLimit, a.fetch(listing(maxSharePartitions, 1)).ErrorCode)
		require.Equal(t, codeShareSessionNotFound, a.fetch().ErrorCode)
		a.disconnect()
		require.Zero(t, f.shareSessions.count())
		require.Zero(t, f.shareSessions.bytes)
	})
}
