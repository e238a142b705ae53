package replica

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// corruptingConn changes the word "intact" in what it writes, as long as corruptions are left.
type corruptingConn struct {
	net.Conn
	left *atomic.Int32
}

func (c corruptingConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("intact")) && c.left.Add(-1) >= 0 {
		b = bytes.Replace(b, []byte("intact"), []byte("broken"), 1)
	}
	return c.Conn.Write(b)
}

// An entry is corrupted twice: in the pipeline, and in the single request with which the leader then resends it.
func TestCorruptEntryIsSentAgain(t *testing.T) {
	t.Parallel()
	var left atomic.Int32
	g := newTCPGroup(1 << 20)
	g.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		return corruptingConn{conn, &left}, err
	}
	members := g.grow(t, 2, WAL)
	entries := []string{"intact", strings.Repeat("intact", 20_000)}
	for i, e := range entries {
		left.Store(2)
		apply(t, members, e)
		counted := 0
		for _, m := range members {
			families, err := m.metrics.Gather()
			require.NoError(t, err)
			require.Equal(t, "streamhouse_raft_corrupt_requests_total", families[0].GetName())
			counted += int(families[0].GetMetric()[0].GetCounter().GetValue())
		}
		require.Equal(t, 2*(i+1), counted)
	}
	for _, m := range members {
		requireEntries(t, m, entries...)
	}
}

func TestCorruptSnapshotIsNotStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var left atomic.Int32
		g := newStableGroup(0)
		dial := g.dial
		g.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dial(ctx, addr)
			return corruptingConn{conn, &left}, err
		}
		members := g.grow(t, 3, WAL)
		l := leader(t, members)
		follower := without(members, l)[0]
		follower.close()
		advanceClock(5 * time.Second)
		entries := []string{"a", "intact", "b", "c"}
		apply(t, members, entries...)
		require.NoError(t, l.replica.raft.Snapshot().Error())
		require.NoError(t, l.replica.store.DeleteRange(0, l.replica.raft.LastIndex()-1))

		left.Store(1000)
		follower.unreadable = "broken"
		require.NoError(t, follower.start())
		advanceClock(2 * time.Second)
		require.Less(t, left.Load(), int32(1000), "the leader has sent its snapshot")
		require.Empty(t, follower.replica.snapshots.newestPath())
		follower.close()
		left.Store(0)
		require.NoError(t, follower.start())
		requireEntries(t, follower, entries...)
	})
}
