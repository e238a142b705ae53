package transport

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSnapshotTimesOutOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		sent := make(chan error, 1)
		go func() { sent <- writeSnapshotData(client, &zeroReader{n: 1 << 30}) }()
		for range 5 {
			<-time.After(rpcTimeout / 2)
			_, err := io.CopyN(io.Discard, server, readBufferBytes)
			require.NoError(t, err)
		}
		stalledAt := time.Now()
		require.ErrorIs(t, <-sent, os.ErrDeadlineExceeded)
		require.Equal(t, rpcTimeout, time.Since(stalledAt))
	})
}
