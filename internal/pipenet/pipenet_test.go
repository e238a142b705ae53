package pipenet

import (
	"context"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDialReachesOnlyAnAcceptingListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Network
		l, err := n.Listen(t.Context(), "")
		require.NoError(t, err)
		addr := l.Addr().String()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err = n.Dial(ctx, addr)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		go func() {
			if server, err := l.Accept(); assert.NoError(t, err) {
				_, err = io.WriteString(server, "hello")
				assert.NoError(t, err)
				assert.NoError(t, server.Close())
			}
		}()
		client, err := n.Dial(t.Context(), addr)
		require.NoError(t, err)
		got, err := io.ReadAll(client)
		require.NoError(t, err)
		require.Equal(t, "hello", string(got))

		require.NoError(t, l.Close())
		_, err = l.Accept()
		require.ErrorIs(t, err, net.ErrClosed)
		for _, refusing := range []string{addr, "unknown"} {
			_, err = n.Dial(t.Context(), refusing)
			require.ErrorIs(t, err, syscall.ECONNREFUSED, refusing)
		}
	})
}
