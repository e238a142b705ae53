package node

import (
	"log/slog"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/internal/connlimit"
)

// Clients cannot use up the node's file descriptors. New connections are accepted again once some are closed.
func TestConnectionsCannotUseReservedDescriptors(t *testing.T) {
	var before unix.Rlimit
	require.NoError(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &before))
	const limit = 300
	require.NoError(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: limit, Max: before.Max}))
	defer func() { require.NoError(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &before)) }()

	tcpListener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	gate := connlimit.NewGate(0, 0, slog.New(slog.DiscardHandler), nil)
	l := &limitedListener{Listener: tcpListener, port: gate.Port(tcpListener.Addr(), false)}
	require.Empty(t, gate.Problem())
	accepted := make(chan net.Conn)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			accepted <- c
		}
	}()
	dial := func() (client, server net.Conn) {
		client, err := net.Dial("tcp", l.Addr().String())
		require.NoError(t, err)
		rejected := make(chan struct{})
		go func() {
			_, _ = client.Read(make([]byte, 1)) // returns when either side closes the connection
			close(rejected)
		}()
		select {
		case server = <-accepted:
		case <-rejected:
		}
		return client, server
	}
	var open []net.Conn
	rejected := false
	for range limit {
		client, server := dial()
		open = append(open, client)
		if rejected = server == nil; rejected {
			break
		}
		open = append(open, server)
	}
	require.True(t, rejected)
	require.Less(t, len(open), limit/2+10)
	require.Equal(t, "the process is close to its limit of 300 open files", gate.Problem())
	reserved, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	open = append(open, reserved)
	_, _ = reserved.Read(make([]byte, 1)) // returns when the listener has rejected the connection
	_, ok := gate.Port(l.Addr(), true).Admit(reserved)
	require.True(t, ok, "a monitoring port may use a few reserved descriptors")
	for _, c := range open {
		require.NoError(t, c.Close())
	}
	client, server := dial()
	require.NotNil(t, server)
	require.NoError(t, client.Close())
	require.NoError(t, server.Close())
	require.NoError(t, tcpListener.Close())
	<-done
}
