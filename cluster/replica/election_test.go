package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The leader dies after it has sent its last entry to only one follower.
func TestLaggingFollowerDoesNotDelayFailover(t *testing.T) {
	for range 12 { // The followers time out in a random order.
		synctest.Test(t, func(t *testing.T) {
			g := newStableGroup(1 << 20)
			g.heartbeat = time.Second
			g.network = newProxyNetwork(t, g)
			members := g.grow(t, 3, WAL)
			l := leader(t, members)
			followers := without(members, l)
			a, b := followers[0].replica, followers[1].replica
			advanceClock(time.Second)
			g.network.isolate(followers[1])
			require.NoError(t, l.replica.raft.Apply([]byte("a"), 0).Error())
			g.network.isolate(l)
			g.network.heal(followers[1])
			require.Greater(t, a.raft.LastIndex(), b.raft.LastIndex())

			require.Eventually(t, func() bool {
				leaderOfA, _ := a.Leader()
				leaderOfB, _ := b.Leader()
				return leaderOfA != l.id && leaderOfB != l.id
			}, waitFor, time.Millisecond)
			advanceClock(2 * preVotePollInterval)
			require.True(t, a.IsLeader())
		})
	}
}
