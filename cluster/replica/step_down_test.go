package replica

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

// stallCommits starts a group whose leader can send heartbeats, but not its newest entry.
func stallCommits(t *testing.T, g *group) (sick *member, rest []*member) {
	t.Helper()
	g.network = newProxyNetwork(t, g)
	members := g.grow(t, 3, WAL)
	apply(t, members, "a")
	sick = leader(t, members)
	g.network.dropLarge(sick)
	sick.replica.Raft().Apply([]byte(strings.Repeat("x", 4000)), 0)
	return sick, without(members, sick)
}

func sampleOf(m *member) (s fitness.Sample) {
	m.replica.Sample(&s)
	return s
}

func TestLeaderThatCannotCommitIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sick, rest := stallCommits(t, newStableGroup(1<<20))
		advanceClock(fitness.StalledAfter + 2*watchTick)
		require.True(t, rest[0].replica.IsLeader() || rest[1].replica.IsLeader())
		require.True(t, sampleOf(sick).LostLeadership)
		apply(t, rest, "b")
		requireEntries(t, sick, "a", "b")
	})
}

func TestBusyLeaderMayStandStillForLonger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		g.fitness = fitness.State{Busy: fitness.Of(fitness.Network)}
		busy, rest := stallCommits(t, g)
		term := busy.replica.LedTerm()
		advanceClock(g.fitness.StallLimit() - 2*watchTick)
		require.Equal(t, term, busy.replica.LedTerm())
		require.False(t, busy.replica.Status().Stalled)
		advanceClock(4 * watchTick)
		require.True(t, rest[0].replica.IsLeader() || rest[1].replica.IsLeader())
	})
}

func TestStalledLeaderStaysIfTheOthersAreStuckToo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		g.fitness = fitness.State{Stuck: true, Figures: fitness.Figures{fitness.BestLink: 1000}}
		sick, _ := stallCommits(t, g)
		term := sick.replica.LedTerm()
		advanceClock(30 * time.Second)
		require.Equal(t, term, sick.replica.LedTerm())
		require.True(t, sick.replica.Status().Stalled)
	})
}

// The leader keeps its lease through one follower, and cannot reach the other. Only gossip tells whether that one is alive.
func TestStalledLeaderCountsVoterThatOnlyGossipReaches(t *testing.T) {
	t.Parallel()
	for _, alive := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			g := newStableGroup(1 << 20)
			g.fitness, g.network = fitness.State{Known: alive}, newProxyNetwork(t, g)
			members := g.grow(t, 3, WAL)
			apply(t, members, "a")
			sick := leader(t, members)
			rest, term := without(members, sick), sick.replica.LedTerm()
			g.network.cutLink(sick, rest[0])
			advanceClock(3 * g.heartbeat)
			g.network.dropLarge(sick)
			sick.replica.Raft().Apply([]byte(strings.Repeat("x", 4000)), 0)
			advanceClock(unreachableVoterStall + 3*watchTick)
			require.Equal(t, alive, rest[1].replica.IsLeader())
			require.Equal(t, !alive, sick.replica.LedTerm() == term)
		})
	}
}

// A request to start an election has no term, so a second one would depose the winner of the first.
func TestStepDownOnSlowLinkCausesOneElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeoutNow = 3 // the first byte of the request
		k, l, follower := newLinkedGroup(t, 3)
		k.onWrite.Store(new(func(_ string, b []byte) {
			if b[0] == timeoutNow {
				<-time.After(l.replica.cfg.Timeouts.Election * 3 / 2)
			}
		}))
		term := l.replica.LedTerm()
		require.NoError(t, l.replica.StepDown(t.Context()))
		advanceClock(10 * time.Second)
		require.Equal(t, term+1, follower.replica.Raft().CurrentTerm())
	})
}

// A request with all waiting entries would take longer on these links than a leader may stand still.
func TestLeaderStaysIfAllLinksAreNarrow(t *testing.T) {
	t.Parallel()
	const entryBytes, bytesPerSecond = 512 << 10, 1 << 20
	synctest.Test(t, func(t *testing.T) {
		k, l, _ := newLinkedGroup(t, 3)
		k.onWrite.Store(new(func(_ string, b []byte) { <-time.After(time.Duration(len(b)) * time.Second / bytesPerSecond) }))
		term := l.replica.LedTerm()
		burst(t, l, 32, entryBytes)
		require.Equal(t, term, l.replica.LedTerm())
	})
}

// No entry is pending here, because a main loop that is stuck appends none.
func TestLeaderWithStuckMainLoopIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newStableGroup(1<<20).grow(t, 3, WAL)
		apply(t, members, "a")
		sick := leader(t, members)
		rest := without(members, sick)
		release := make(chan struct{})
		defer close(release)
		sick.replica.Raft().RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
			if _, onMainLoop := o.Data.(raft.RequestVoteRequest); onMainLoop {
				<-release
			}
			return false
		}))
		go func() { // It ends when the replica closes.
			_ = rest[0].replica.transport.RequestVote(raft.ServerID(sick.id), sick.replica.transport.LocalAddr(),
				&raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}, &raft.RequestVoteResponse{})
		}()
		advanceClock(fitness.StalledAfter + 4*watchTick)
		require.False(t, sick.replica.IsLeader())
		apply(t, rest, "b")
		require.GreaterOrEqual(t, int64(sampleOf(sick).Figures[fitness.Commit]), fitness.StalledAfter.Milliseconds())
	})
}

func TestIdleLeaderStaysAndTransferIsNoLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newStableGroup(1<<20).grow(t, 3, WAL)
		l := leader(t, members)
		advanceClock(30 * time.Second)
		require.True(t, l.replica.IsLeader())
		require.NoError(t, l.replica.HandOver(t.Context()))
		require.False(t, sampleOf(l).LostLeadership)
	})
}

// The others abstain here, so that only the former leader could win.
func TestFormerLeaderAbstainsOnceItIsFoundUnfit(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ unfit, transfers bool }{{true, false}, {false, false}, {true, true}, {false, true}} {
		synctest.Test(t, func(t *testing.T) {
			g := newStableGroup(1 << 20)
			g.fitness, g.network = fitness.State{Known: true}, newProxyNetwork(t, g)
			members := g.grow(t, 3, WAL)
			apply(t, members, "a")
			old := leader(t, members)
			for _, m := range without(members, old) {
				m.replica.abstainUntil.Store(new(time.Now().Add(time.Hour)))
			}
			g.network.isolate(old)
			if tc.transfers {
				old.replica.recordTransfer(raft.ServerID(without(members, old)[0].id))
			}
			require.Eventually(t, func() bool { return !old.replica.IsLeader() }, waitFor, 10*time.Millisecond)
			if tc.unfit {
				g.unfit.Store(old.node())
			}
			g.network.heal(old)
			advanceClock((abstainTimeouts - 1) * g.heartbeat)
			require.Equal(t, !tc.unfit, old.replica.IsLeader())
			apply(t, members, "b")
		})
	}
}

func TestAbstainingReplicaCampaignsLater(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newStableGroup(1<<20).grow(t, 3, WAL)
		apply(t, members, "a")
		old := leader(t, members)
		rest := without(members, old)
		for _, m := range rest {
			requireEntries(t, m, "a")
			m.replica.abstain()
		}
		term, election := old.replica.LedTerm(), old.replica.cfg.Timeouts.Election
		old.close()
		advanceClock((abstainTimeouts - 1) * election)
		for _, m := range rest {
			require.Equal(t, raft.Candidate, m.replica.Raft().State())
			require.Equal(t, term, m.replica.Raft().CurrentTerm())
		}
		apply(t, rest, "b")
	})
}
