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
