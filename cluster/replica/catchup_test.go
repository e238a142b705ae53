package replica

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/transport"
)

// link controls the requests to the followers of a group that has a shard's default timeouts.
type link struct {
	onWrite atomic.Pointer[func(addr string, b []byte)]
}

type linkConn struct {
	net.Conn
	link *link
	addr string
}

func (c linkConn) Write(b []byte) (int, error) {
	if f := c.link.onWrite.Load(); f != nil {
		(*f)(c.addr, b)
	}
	return c.Conn.Write(b)
}

// delay holds each write to a member for the time that d returns.
func (k *link) delay(m *member, d func(b []byte) time.Duration) {
	f := func(addr string, b []byte) {
		if to, _ := m.group.RaftAddr(m.node()); to == addr {
			select {
			case <-time.After(d(b)):
			case <-m.t.Context().Done():
			}
		}
	}
	k.onWrite.Store(&f)
}

// newLinkedGroup returns the leader and one follower of an idle group.
func newLinkedGroup(t *testing.T, voters int) (k *link, l, follower *member) {
	t.Helper()
	k, g := new(link), newStableGroup(1<<30)
	g.heartbeat, g.lease, g.commit = time.Second, 500*time.Millisecond, 200*time.Millisecond
	dial := g.dial
	g.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		return linkConn{conn, k, addr}, err
	}
	members := g.grow(t, voters, WAL)
	l = leader(t, members)
	advanceClock(time.Second)
	return k, l, without(members, l)[0]
}

func burst(t *testing.T, l *member, entries, bytes int) {
	t.Helper()
	var last raft.Future
	for range entries {
		last = l.replica.raft.Apply(make([]byte, bytes), 0)
	}
	require.NoError(t, last.Error())
}

// The virtual clock stands still while data moves, so the backlog must not wait for any timer or further write.
func TestBacklogDoesNotWaitForProposals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, l, follower := newLinkedGroup(t, 3)
		resume := time.Now().Add(3 * time.Second)
		k.delay(follower, func([]byte) time.Duration { return time.Until(resume) })
		burst(t, l, 40*transport.BatchEntries, 1)
		for time.Now().Before(resume) {
			burst(t, l, 1, 1)
			advanceClock(50 * time.Millisecond)
		}
		require.Equal(t, l.replica.raft.LastIndex(), follower.replica.raft.LastIndex())

		var sent atomic.Int64
		k.delay(follower, func(b []byte) time.Duration {
			sent.Add(int64(len(b)))
			return 0
		})
		burst(t, l, 1, 1)
		synctest.Wait()
		require.Less(t, sent.Load(), int64(2<<10), "Raft must not send the backlog again")
		requireEntries(t, follower, l.fsm.all()...)
	})
}

// Neither the length of an outage nor a round trip for each of Raft's batches delays a follower.
func TestFollowerCatchesUpAfterLongOutage(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		k, l, follower := newLinkedGroup(t, 3)
		k.delay(follower, func([]byte) time.Duration { return roundTrip })
		for _, outage := range []time.Duration{40 * time.Second, 45 * time.Second} { // One ends early in the library's backoff.
			follower.close()
			burst(t, l, 30*transport.BatchEntries, 1)
			advanceClock(outage)
			require.NoError(t, follower.start())
			advanceClock(maxAppendBackoff + 8*roundTrip)
			require.Equal(t, l.replica.raft.LastIndex(), follower.replica.raft.LastIndex())
		}
	})
}

// One of Raft's batches takes longer on this link than an RPC may.
func TestFollowerCatchesUpOnNarrowLink(t *testing.T) {
	const entryBytes, bytesPerSecond = 16 << 10, 64 << 10
	synctest.Test(t, func(t *testing.T) {
		k, l, follower := newLinkedGroup(t, 3)
		follower.close()
		advanceClock(3 * time.Second)
		burst(t, l, 2*transport.BatchEntries, entryBytes)
		k.delay(follower, func(b []byte) time.Duration { return time.Duration(len(b)) * time.Second / bytesPerSecond })
		require.NoError(t, follower.start())
		require.Eventually(t, func() bool { return follower.replica.raft.LastIndex() == l.replica.raft.LastIndex() }, waitFor, time.Second)
	})
}

func TestRetriesStopWhenFollowerIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, l, follower := newLinkedGroup(t, 3)
		require.NoError(t, follower.replica.Close()) // Its node now rejects each preface.
		advanceClock(3 * time.Second)
		require.NoError(t, l.replica.raft.RemoveServer(raft.ServerID(follower.id), 0, 0).Error())
		advanceClock(5 * time.Second)
		k.delay(follower, func([]byte) time.Duration {
			t.Error("the leader still contacts the removed follower")
			return 0
		})
		advanceClock(time.Second)
	})
}
