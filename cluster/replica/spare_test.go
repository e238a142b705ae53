package replica

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestLeaderOnlyEntriesSurviveStallsAndLeaderChanges(t *testing.T) {
	t.Parallel()
	g := newStableGroup(1 << 20)
	g.hanging, g.leaderOnly = true, func([]byte) bool { return true }
	members := g.grow(t, 3, Bolt)
	var want []string
	write := func(to []*member) {
		for range 20 {
			want = append(want, strconv.Itoa(len(want)))
			apply(t, to, want[len(want)-1])
		}
	}
	for _, follower := range without(members, leader(t, members)) { // The quorum has relied on one of them.
		write(members)
		resume := hang(t, follower)
		write(members)
		resume()
	}
	write(members)
	require.NoError(t, leader(t, members).replica.HandOver(t.Context()))
	write(members)
	crashed := leader(t, members)
	crashed.close()
	write(without(members, crashed))
	for _, m := range without(members, crashed) {
		requireEntries(t, m, want...)
	}
}

func TestLaggingFollowerDoesNotDelayFailover(t *testing.T) {
	for range 12 { // The followers time out in a random order.
		synctest.Test(t, func(t *testing.T) {
			g := newStableGroup(1 << 20)
			g.heartbeat, g.pipes, g.leaderOnly = time.Second, &pipeNetwork{}, func([]byte) bool { return true }
			members := g.grow(t, 3, Bolt)
			l := leader(t, members)
			followers := without(members, l)
			a, b := followers[0].replica, followers[1].replica
			advanceClock(time.Second)
			for range 3 {
				require.NoError(t, l.replica.raft.Apply([]byte("a"), 0).Error())
				synctest.Wait()
			}
			require.NotEqual(t, a.raft.LastIndex(), b.raft.LastIndex())
			l.close()
			require.Eventually(t, func() bool {
				leaderOfA, _ := a.Leader()
				leaderOfB, _ := b.Leader()
				return leaderOfA != l.id && leaderOfB != l.id
			}, waitFor, time.Millisecond)
			advanceClock(2 * preVotePollInterval)
			require.True(t, a.IsLeader() || b.IsLeader())
		})
	}
}

func TestOnlyVotersFormAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, followers := newIdleGroup(t)
		learner := newMember(t, l.group, "n4/A", WAL)
		changeMembership(t, []*member{l}, addNonvoter, learner.id, learner.tr.Addr().String())
		require.False(t, l.replica.isQuorum([]raft.ServerID{raft.ServerID(learner.id)}))
		require.True(t, l.replica.isQuorum([]raft.ServerID{raft.ServerID(followers[0].id)}))
	})
}
