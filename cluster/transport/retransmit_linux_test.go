package transport

import (
	"context"
	"net"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestOnlyControlConnectionsRetransmitSooner(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	sockets := make(chan *net.TCPConn, 2)
	a.cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := DialTCP(ctx, addr)
		if err == nil {
			sockets <- c.(*net.TCPConn)
		}
		return c, err
	}
	linear := func() (value int) {
		raw, err := (<-sockets).SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) {
			value, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS)
		}))
		require.NoError(t, err)
		return value
	}
	leader := startResponder(t, a, Shard(1), "n1/A")
	startResponder(t, b, Shard(1), "n2/B")
	target := ServerAddress("n2/B", b.Addr().String())

	bulk, err := leader.connect("n2/B", target, nil)
	require.NoError(t, err)
	require.Zero(t, linear())
	require.NoError(t, bulk.Close())

	require.NoError(t, leader.TimeoutNow("n2/B", target, &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{}))
	require.Equal(t, 1, linear())
}
