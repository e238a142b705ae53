package kafka

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStaysOpenSeesTheEndBehindPipelinedInput(t *testing.T) {
	for _, closes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			c := newConn(&Server{}, server, "", func() {})
			time.AfterFunc(closeWait/2, func() {
				if _, _ = client.Write([]byte("next")); closes {
					_ = client.Close()
				}
			})
			require.Equal(t, !closes, c.staysOpen())
			time.AfterFunc(time.Hour, func() { _ = client.Close() })
			rest, err := io.ReadAll(c.in)
			require.NoError(t, err)
			require.Equal(t, "next", string(rest))
		})
	}
}
