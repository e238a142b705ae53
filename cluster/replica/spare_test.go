package replica

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// newDeferringGroup starts three voters on the virtual clock, for which every entry is leader-only.
func newDeferringGroup(t *testing.T) []*member {
	t.Helper()
	g := newStableGroup(1 << 20)
	g.heartbeat, g.pipes, g.hanging, g.leaderOnly = time.Second, &pipeNetwork{}, true, func([]byte) bool { return true }
	return g.grow(t, 3, Bolt)
}

func TestLeaderOnlyEntriesSurviveStallsAndLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := newDeferringGroup(t)
		l := leader(t, members)
		advanceClock(time.Second)
		var want []string
		write := func() {
			for range 5 {
				want = append(want, strconv.Itoa(len(want)))
				require.NoError(t, l.replica.raft.Apply([]byte(want[len(want)-1]), 0).Error())
				synctest.Wait()
			}
		}
		write()
		needed := slices.DeleteFunc(without(members, l), func(m *member) bool { return m.replica.raft.LastIndex() < l.replica.raft.LastIndex() })
		require.Len(t, needed, 1)
		resume, stalledAt := hang(t, needed[0]), time.Now()
		write()
		require.Equal(t, 20*time.Millisecond, time.Since(stalledAt))
		resume()
		advanceClock(time.Second)
		write()
		require.NoError(t, l.replica.HandOver(t.Context()))
		l = leader(t, members)
		write()
		for _, m := range members {
			requireEntries(t, m, want...)
		}
	})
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
