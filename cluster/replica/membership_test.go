package replica

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
)

// notifyingConn reports when it is closed.
type notifyingConn struct {
	net.Conn

	onClose func()
}

func (c *notifyingConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

func TestConnectionsToRemovedReplicasAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var open atomic.Int64
		g := newStableGroup(100)
		dial := g.dial
		g.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			open.Add(1)
			return &notifyingConn{conn, sync.OnceFunc(func() { open.Add(-1) })}, nil
		}
		members := g.grow(t, 1, WAL)
		for i := range 3 {
			m := newMember(t, g, fmt.Sprint("n2/", i), WAL)
			changeMembership(t, members, addNonvoter, m.id, m.tr.Addr().String())
			<-time.After(2 * g.heartbeat)
			require.Positive(t, open.Load())
			changeMembership(t, members, nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE, m.id, "")
			<-time.After(g.heartbeat)
			m.close()
		}
		<-time.After(time.Minute)
		require.Zero(t, open.Load())
	})
}

// The new voter has the longest log of the survivors, so only it can win. It needs the vote of a replica that has not
// seen its promotion.
func TestVoterThatMissedAPromotionElectsTheNewVoter(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		voters int
		// known is set if the lagging replica knows the new one as a non-voter.
		known bool
	}{
		"the third voter":                  {2, true},
		"the fourth voter":                 {3, true},
		"a voter that is entirely unknown": {3, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newStableGroup(1 << 20)
				g.network = newProxyNetwork(t, g)
				members := g.grow(t, tc.voters, WAL)
				l := leader(t, members)
				lagging, added := without(members, l)[0], newMember(t, g, "n9/A", WAL)
				addr := added.tr.Addr().String()
				if tc.known {
					changeMembership(t, members, addNonvoter, added.id, addr)
				}
				apply(t, members, "a")
				requireEntries(t, lagging, "a")

				g.network.isolate(lagging)
				if !tc.known {
					changeMembership(t, members, addNonvoter, added.id, addr)
				}
				_, err := l.replica.ChangeMembership(t.Context(), promote, added.id, addr, l.replica.Status().ConfigurationIndex)
				require.NoError(t, err)
				if tc.voters == 3 { // The other old voter sees the promotion, but misses the next entry.
					other := without(without(members, l), lagging)[0]
					g.network.isolate(other)
					last := l.replica.Raft().LastIndex()
					l.replica.Raft().Apply([]byte("uncommitted"), 0)
					require.Eventually(t, func() bool { return added.replica.Raft().LastIndex() > last }, waitFor, time.Millisecond)
					l.close()
					g.network.heal(other)
				}
				l.close()
				g.network.heal(lagging)

				require.Same(t, added, leader(t, append(without(members, l), added)))
				require.Eventually(t, func() bool { return len(lagging.replica.Status().Servers) == tc.voters+1 }, waitFor, time.Millisecond)
			})
		})
	}
}

// The leader fails while it reaches only the voter that it removes. The others need that voter's vote, and it would
// reject them if it had the entry.
func TestLeaderFailsDuringARemoval(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		voters int
		// reconnects makes the leader send the removal outside a pipeline.
		reconnects bool
	}{
		"one of four voters":      {4, false},
		"one of three voters":     {3, false},
		"a voter that reconnects": {4, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newStableGroup(1 << 20)
				g.network = newProxyNetwork(t, g)
				members := g.grow(t, tc.voters, WAL)
				apply(t, members, "a")
				l := leader(t, members)
				alive := without(members, l)
				removed, others := alive[0], alive[1:]
				for _, m := range alive {
					requireEntries(t, m, "a")
				}
				if tc.reconnects {
					g.network.isolate(removed)
					<-time.After(2 * g.heartbeat) // The pipeline fails, and the leader retries a single request.
				}
				for _, m := range others {
					g.network.isolate(m)
				}
				last := l.replica.Raft().LastIndex()
				removal := l.replica.Raft().RemoveServer(raft.ServerID(removed.id), 0, 0)
				g.network.heal(removed)
				require.ErrorIs(t, removal.Error(), raft.ErrLeadershipLost)
				require.Equal(t, last+1, l.replica.Raft().LastIndex())
				l.close()
				for _, m := range others {
					g.network.heal(m)
				}

				apply(t, alive, "b")
				requireEntries(t, removed, "a", "b")
			})
		})
	}
}

// A replica that has missed its own removal keeps campaigning. It must neither win nor raise the term, even while the
// others have no leader.
func TestRemovedReplicaIsNotElected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		g.network = newProxyNetwork(t, g)
		members := g.grow(t, 3, WAL)
		apply(t, members, "a")
		l := leader(t, members)
		removed, other := without(members, l)[0], without(members, l)[1]
		requireEntries(t, removed, "a")
		g.network.isolate(removed)
		changeMembership(t, members, nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE, removed.id, "")
		l.close()
		g.network.heal(removed)

		removedRaft, otherRaft := removed.replica.Raft(), other.replica.Raft() // The last poll may outlast the test.
		term := otherRaft.CurrentTerm()
		require.Never(t, func() bool { return removedRaft.CurrentTerm() > term || otherRaft.CurrentTerm() > term }, time.Minute, time.Second)
		require.Equal(t, raft.Candidate, removedRaft.State())
	})
}

// The target of a transfer campaigns without a pre-vote, and the others consider it although they have a leader. It
// may have been removed while the leader's request was delayed.
func TestLateTransferToARemovedReplicaIsIgnored(t *testing.T) {
	t.Parallel()
	for name, missesRemoval := range map[string]bool{"it has seen its removal": false, "it has missed its removal": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newStableGroup(1 << 20)
				g.network = newProxyNetwork(t, g)
				members := g.grow(t, 3, WAL)
				apply(t, members, "a")
				l := leader(t, members)
				removed := without(members, l)[0]
				requireEntries(t, removed, "a")
				if missesRemoval {
					g.network.isolate(removed)
				}
				changeMembership(t, members, nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE, removed.id, "")
				<-time.After(g.heartbeat)
				g.network.heal(removed)
				require.Equal(t, missesRemoval, len(removed.replica.Raft().GetConfiguration().Configuration().Servers) == 3)

				term := l.replica.Raft().CurrentTerm()
				require.NoError(t, l.replica.transport.TimeoutNow(raft.ServerID(removed.id), removed.replica.transport.LocalAddr(),
					&raft.TimeoutNowRequest{RPCHeader: rpcHeader(l)}, &raft.TimeoutNowResponse{}))
				<-time.After(time.Minute)
				require.Greater(t, removed.replica.Raft().CurrentTerm(), term, "the removed replica must have campaigned")
				require.Equal(t, term, l.replica.Raft().CurrentTerm())
				require.Equal(t, raft.Leader, l.replica.Raft().State())
			})
		})
	}
}

// Raft deposes a leader only when it commits its own removal, so a removed replica that wins could keep leading.
func TestRemovedReplicaDoesNotSucceedAFailedLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		members := g.grow(t, 4, WAL)
		l := leader(t, members)
		removed, voters := without(members, l)[0], without(members, l)[1:]
		changeMembership(t, members, nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE, removed.id, "")
		<-time.After(g.heartbeat)
		require.Equal(t, l.replica.Raft().LastIndex(), removed.replica.Raft().LastIndex(), "its log must be long enough to win")
		require.NoError(t, l.replica.transport.TimeoutNow(raft.ServerID(removed.id), removed.replica.transport.LocalAddr(),
			&raft.TimeoutNowRequest{RPCHeader: rpcHeader(l)}, &raft.TimeoutNowResponse{}))
		<-time.After(g.heartbeat)
		require.Equal(t, raft.Candidate, removed.replica.Raft().State())

		// The voters abstain at first, so that the outcome does not depend on whose timer is the first to expire.
		for _, m := range voters {
			m.replica.abstainUntil.Store(new(time.Now().Add(30 * time.Second)))
		}
		term := l.replica.Raft().CurrentTerm()
		l.close()
		<-time.After(29 * time.Second)
		require.Equal(t, term, voters[0].replica.Raft().CurrentTerm(), "the removed replica must not pass the pre-vote")
		apply(t, voters, "a")
	})
}

// Raft gets all candidates under the same ID, so it must tell them apart by their addresses.
func TestReplicaVotesOnceInATerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		members := g.grow(t, 3, WAL)
		l := leader(t, members)
		voter, other := without(members, l)[0], without(members, l)[1]
		first, second := rpcHeader(l), rpcHeader(other)
		sender := newMember(t, g, "n9/A", WAL)
		l.close()
		other.close()
		require.Eventually(t, func() bool { return voter.replica.Raft().State() == raft.Candidate }, waitFor, time.Millisecond)

		term := voter.replica.Raft().CurrentTerm()
		granted := func(candidate raft.RPCHeader) bool {
			var res raft.RequestVoteResponse
			require.NoError(t, sender.replica.transport.RequestVote(raft.ServerID(voter.id), voter.replica.transport.LocalAddr(),
				&raft.RequestVoteRequest{RPCHeader: candidate, Term: term + 1, LastLogTerm: term, LastLogIndex: 1000}, &res))
			return res.Granted
		}
		require.True(t, granted(first))
		require.False(t, granted(second))
		require.True(t, granted(first))
	})
}

func rpcHeader(from *member) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from.id), Addr: []byte(from.replica.transport.LocalAddr())}
}
