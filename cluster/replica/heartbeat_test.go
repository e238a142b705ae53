package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// newIdleGroup starts three voters on the virtual clock, and returns right after a round of heartbeats.
func newIdleGroup(t *testing.T) (l *member, followers []*member) {
	t.Helper()
	g := newStableGroup(1 << 20)
	g.heartbeat = time.Second
	members := g.grow(t, 3, WAL)
	l = leader(t, members)
	advanceClock(pause.Aligned(time.Second))
	return l, without(members, l)
}

func advanceClock(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// heartbeatAge returns how long ago a leader sent the last heartbeat to which a follower responded.
func heartbeatAge(l, follower *member) time.Duration {
	return time.Since(l.replica.transport.FollowedAt(raft.ServerID(follower.id)))
}

func TestHeartbeatIntervalKeepsFollowersInSync(t *testing.T) {
	for name, tt := range map[string]struct{ heartbeat, lease, want time.Duration }{
		"default timeouts": {time.Second, 500 * time.Millisecond, 200 * time.Millisecond},
		"short lease":      {15 * time.Second, time.Second, 400 * time.Millisecond},
		"below the limit":  {5 * time.Second, 5 * time.Second, time.Second},
		"long timeouts":    {15 * time.Second, 15 * time.Second, MaxLag / 3},
	} {
		got := Timeouts{Heartbeat: tt.heartbeat, Lease: tt.lease}.heartbeatInterval()
		require.Equal(t, tt.want, got, name)
		require.Less(t, 2*got, MaxLag, "%s: CaughtUpAt can be two intervals old", name)
	}
}

func TestHeartbeatsAreAligned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, followers := newIdleGroup(t)
		for range 100 {
			advanceClock(pause.Grid / 5)
			for _, f := range followers {
				require.Equal(t, time.Since(time.Now().Truncate(pause.Grid)), heartbeatAge(l, f))
			}
		}
		require.Equal(t, time.Second, l.replica.raft.ReloadableConfig().HeartbeatTimeout)
		require.Equal(t, time.Second, l.replica.raft.ReloadableConfig().ElectionTimeout)
	})
}

// A follower that is down does not delay the heartbeats to the other one.
func TestHeartbeatsStayAlignedWithoutFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, followers := newIdleGroup(t)
		followers[0].close()
		for range 50 {
			advanceClock(pause.Aligned(pause.Grid))
			require.Zero(t, heartbeatAge(l, followers[1]))
		}
	})
}

// The library's timer needs a tenth of the heartbeat timeout, so an earlier heartbeat shows that it was bypassed.
func TestNextHeartbeatIsHeldInAdvance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, followers := newIdleGroup(t)
		advanceClock(time.Millisecond)
		defer l.replica.heartbeats.open()()
		synctest.Wait()
		require.Zero(t, heartbeatAge(l, followers[0]))
	})
}

func TestOperationsDoNotWaitForHeldHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, followers := newIdleGroup(t)
		start := time.Now()
		for range 3 {
			require.NoError(t, l.replica.ConfirmLeader(t.Context()))
		}
		require.Less(t, time.Since(start), pause.Grid/2, "ConfirmLeader")

		advanceClock(pause.Aligned(time.Second))
		start = time.Now()
		require.NoError(t, l.replica.raft.Apply([]byte("a"), 0).Error())
		synctest.Wait()
		next := followers[0]
		l.replica.recordTransfer(raft.ServerID(next.id)) // A second transfer learns the target's index from a heartbeat.
		require.NoError(t, l.replica.TransferTo(t.Context(), next.id))
		require.Less(t, time.Since(start), pause.Grid/2, "TransferTo")

		advanceClock(pause.Aligned(time.Second))
		start = time.Now()
		require.True(t, next.replica.IsLeader())
		require.NoError(t, next.replica.Close())
		require.Less(t, time.Since(start), pause.Grid/2, "Close")
	})
}

func TestFormerLeaderDropsHeldHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, followers := newIdleGroup(t)
		require.NoError(t, l.replica.raft.DemoteVoter(raft.ServerID(l.id), 0, 0).Error())
		advanceClock(2 * pause.Grid)
		require.Equal(t, 2*pause.Grid, heartbeatAge(l, followers[0]))
	})
}
