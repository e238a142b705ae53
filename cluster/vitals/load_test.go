package vitals

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestReadingsBecomeRates(t *testing.T) {
	start := reading{at: time.Unix(1, 0), ProcessUsage: ProcessUsage{CPUs: 0.5, CPULimit: 0.5, Throttled: time.Hour}}
	throttled := prometheus.NewCounter(prometheus.CounterOpts{Name: "throttled_seconds_total", Help: "Throttled time."})
	m := &Monitor{readings: []reading{start}, metrics: &metrics{throttled}}
	now := start
	now.at, now.CPUTime, now.Throttled, now.DiskReadBytes = start.at.Add(2*time.Second), time.Second, time.Hour+time.Second, 2<<20
	now.sent[Clients], now.sent[Store], now.received[Nodes] = 20<<20, 4<<20, 6<<20
	want := fitness.Figures{
		fitness.Pause: 500, fitness.CPUTime: 500, fitness.DiskKiB: 1 << 10, fitness.SentKiB: 12 << 10, fitness.ReceivedKiB: 3 << 10,
	}
	require.Equal(t, want, m.addReadingLocked(now))
	require.InDelta(t, 1, testutil.ToFloat64(m.metrics.throttled), 1e-9)

	l := m.recentLoad()
	require.Equal(t, "its network link is saturated while it sends 12.0 MiB/s, mostly to clients", l.describe(fitness.Of(fitness.Network)))
	require.Equal(t, "it reaches its container's CPU limit of 0.5 cores, which stops it for 50% of the time", l.describe(l.saturated(0)))

	now.at, now.CPULimit, now.Throttled = now.at.Add(time.Second), 4, 9*time.Hour
	require.Equal(t, uint32(1), m.addReadingLocked(now)[fitness.Pause], "the counter of another cgroup is not comparable")
}

func TestResourcesWithoutWorkAreNotBusy(t *testing.T) {
	announced := fitness.Of(fitness.Starved, fitness.Network, fitness.DiskSlow, fitness.CommitsSlow)
	for want, l := range map[fitness.Causes]load{
		0:                            {cpus: 2, usedCPUs: 0.02, diskRead: 4 << 10, sent: flow{Nodes: 2 << 10}},
		fitness.Of(fitness.DiskSlow): {cpus: 2, diskRead: 50 << 20},
		fitness.Of(fitness.Starved):  {cpus: 2, usedCPUs: 1},
		fitness.Of(fitness.Network, fitness.CommitsSlow): {cpus: 2, received: flow{Clients: 1 << 20}},
	} {
		require.Equal(t, want, l.saturated(announced))
	}
}

func TestTrafficCountsBothDirections(t *testing.T) {
	var traffic Traffic
	near, far := net.Pipe()
	c := traffic.Conn(Store, near)
	done := make(chan error)
	go func() {
		_, err := io.ReadFull(far, make([]byte, 6))
		if err == nil {
			_, err = far.Write([]byte("ok"))
		}
		done <- err
	}()
	_, err := c.Write([]byte("a"))
	require.NoError(t, err)
	_, err = buffers.Write(c, &net.Buffers{[]byte("bc"), []byte("def")})
	require.NoError(t, err)
	_, err = io.ReadFull(c, make([]byte, 2))
	require.NoError(t, err)
	require.NoError(t, <-done)
	require.Equal(t, []int64{6, 2}, []int64{traffic.sent[Store].Load(), traffic.received[Store].Load()})
}
