package connlimit

import (
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

// connFrom is a connection of which only the remote host is known.
type connFrom struct {
	net.Conn

	host byte
}

func (c connFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.host)} }

func reachedLimits(t *testing.T, reg *prometheus.Registry) (limits []string) {
	t.Helper()
	families, err := reg.Gather()
	require.NoError(t, err)
	for _, m := range families[0].GetMetric() {
		if m.GetGauge().GetValue() == 1 {
			limits = append(limits, m.GetLabel()[0].GetValue())
		}
	}
	return limits
}

func TestGateNamesTheLimitThatIsReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		gate := NewGate(2, 1, slog.New(slog.DiscardHandler), reg)
		port := gate.Port(&net.TCPAddr{Port: 9092}, false)
		admit := func(host byte, want bool) func() {
			release, ok := port.Admit(connFrom{host: host})
			require.Equal(t, want, ok)
			return release
		}
		admit(1, true)
		require.Empty(t, reachedLimits(t, reg))
		admit(1, false)
		require.Equal(t, []string{limitPerHost}, reachedLimits(t, reg))
		require.Empty(t, gate.Problem(), "other hosts can still connect")

		release := admit(2, true)
		<-time.After(rejectionMemory)
		const full = "its listener :9092 has reached the limit of 2 connections (--max-connections)"
		require.Equal(t, full, gate.Problem(), "no client has to be rejected first")
		require.Equal(t, []string{limitTotal}, reachedLimits(t, reg))

		admit(3, false)
		release()
		require.Equal(t, full, gate.Problem(), "a node that hovers at its limit is reported steadily")
		<-time.After(rejectionMemory)
		require.Empty(t, gate.Problem())
		require.Empty(t, reachedLimits(t, reg))
	})
}
