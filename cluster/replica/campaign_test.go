package replica

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// restartedState restarts a member, and returns the state that it reaches while the virtual clock stands still.
func restartedState(t *testing.T, m *member) raft.RaftState {
	t.Helper()
	m.close()
	require.NoError(t, m.start())
	synctest.Wait()
	return m.replica.raft.State()
}

func TestSoleVoterCampaignsImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		members := g.grow(t, 1, WAL)
		m := members[0]
		synctest.Wait()
		require.True(t, m.replica.IsLeader(), "after Bootstrap")
		require.Equal(t, raft.Leader, restartedState(t, m), "with the configuration in the log")

		nonvoter := newMember(t, g, "n2/A", WAL)
		changeMembership(t, members, addNonvoter, nonvoter.id, nonvoter.tr.Addr().String())
		apply(t, members, "a")
		require.NoError(t, m.replica.Checkpoint())
		require.Equal(t, raft.Leader, restartedState(t, m), "with a non-voter, and the configuration in a snapshot")
		require.Equal(t, g.heartbeat, m.replica.raft.ReloadableConfig().HeartbeatTimeout)
		require.Equal(t, g.heartbeat, m.replica.raft.ReloadableConfig().ElectionTimeout)
	})
}

func TestBootstrapWithoutElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		m := newMember(t, g, "n1/A", WAL)
		require.NoError(t, m.replica.BootstrapWithoutElection())
		synctest.Wait()
		require.Equal(t, raft.Follower, m.replica.raft.State())
		require.Equal(t, raft.Leader, restartedState(t, m))
	})
}

func TestOneOfTwoVotersWaitsForItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		members := g.grow(t, 2, WAL)
		members[1].close()
		require.Equal(t, raft.Follower, restartedState(t, members[0]))
	})
}
