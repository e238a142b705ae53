package replica

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestTransferAndHandOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newStableGroup(100).grow(t, 3, WAL)
		l := leader(t, members)
		next := without(members, l)[0]
		require.Eventually(t, func() bool { // A transfer may time out, because both replicas must write to disk within an election timeout.
			return next.replica.IsLeader() || l.replica.TransferTo(t.Context(), next.id) == nil && next.replica.IsLeader()
		}, waitFor, 10*time.Millisecond)
		require.Eventually(t, func() bool { // The old leader may learn of its successor later than the test does.
			return errors.Is(l.replica.TransferTo(t.Context(), next.id), ErrNotLeader)
		}, waitFor, 10*time.Millisecond)
		require.Eventually(t, func() bool { return next.replica.HandOver(t.Context()) == nil }, waitFor, 10*time.Millisecond)
		require.Eventually(t, func() bool { return !next.replica.IsLeader() }, waitFor, 10*time.Millisecond)
	})
}

// No two replicas claim to lead in the same term, however often the leader changes. The test uses the real clock,
// because its watchers never pause and would keep the virtual clock from advancing.
func TestOneLeaderPerTerm(t *testing.T) {
	members := newTCPGroup(100).grow(t, 3, WAL)
	stop := make(chan struct{})
	var watchers sync.WaitGroup
	t.Cleanup(func() { // Stop the watchers before the members close.
		close(stop)
		watchers.Wait()
	})
	var leaders sync.Map // term → replica id
	for _, m := range members {
		watchers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				st := m.replica.Status()
				for _, term := range []uint64{m.replica.LedTerm(), st.Term} {
					if term == 0 || term == st.Term && !st.Leads() {
						continue
					}
					if first, _ := leaders.LoadOrStore(term, m.id); first != m.id {
						t.Errorf("%s and %s both claim to lead in term %d", m.id, first, term)
						return
					}
				}
			}
		})
	}
	for range 10 { // The watchers keep the CPUs busy, so a transfer may time out.
		require.Eventually(t, func() bool {
			l := leader(t, members)
			return l.replica.HandOver(t.Context()) == nil && !l.replica.IsLeader()
		}, waitFor, time.Millisecond)
	}
}

// Transfers to an unreachable follower fail, and the leader still accepts entries. Once the follower is back, a
// transfer to it succeeds in the same term.
func TestFailedTransferDoesNotBlockLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		g.heartbeat = 4 * time.Second // Long enough to keep the same leader through all transfers.
		g.network = newProxyNetwork(t, g)
		members := g.grow(t, 3, WAL)
		apply(t, members, "a")
		l := leader(t, members)
		down := without(members, l)[0]
		g.network.isolate(down)
		term := l.replica.Raft().CurrentTerm()
		for range 3 {
			require.Error(t, l.replica.TransferTo(t.Context(), down.id))
			require.Eventually(t, func() bool { return l.replica.Raft().Apply([]byte("b"), time.Second).Error() == nil }, waitFor, time.Millisecond)
		}
		require.Equal(t, term, l.replica.Raft().CurrentTerm())

		g.network.heal(down)
		require.Eventually(t, func() bool { return l.replica.lagOf(raft.ServerID(down.id)) == 0 }, waitFor, 10*time.Millisecond)
		require.Equal(t, term, l.replica.Raft().CurrentTerm())
		require.Eventually(t, func() bool {
			return down.replica.IsLeader() || l.replica.TransferTo(t.Context(), down.id) == nil && down.replica.IsLeader()
		}, waitFor, 10*time.Millisecond)
		require.Eventually(t, func() bool { return down.replica.HandOver(t.Context()) == nil }, waitFor, 10*time.Millisecond)
	})
}

// If one voter is unreachable or unresponsive, HandOver transfers leadership to another.
func TestHandOverWithOneVoterDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		g.network = newProxyNetwork(t, g)
		members := g.grow(t, 3, WAL)
		apply(t, members, "a")
		for _, disconnect := range []func(*member){g.network.isolate, g.network.blackhole} {
			for i := range 2 { // Try each position in the order of voters.
				l := leader(t, members)
				others := without(members, l)
				disconnect(others[i])
				require.Eventually(t, func() bool {
					return others[1-i].replica.IsLeader() || l.replica.HandOver(t.Context()) == nil && others[1-i].replica.IsLeader()
				}, waitFor, 10*time.Millisecond)
				g.network.heal(others[i])
				apply(t, members, "b")
			}
		}
	})
}
