package vitals

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// Isolated reports whether the cluster may be working without this node: it knows no metadata leader, and most nodes are
// unresponsive. A node that refuses connections is not running, so it does not count.
func (m *Monitor) Isolated() bool { return m.isolated.Load() }

// probeIsolation updates Isolated until ctx is done. Gossip cannot tell an unreachable node from a dead one.
func (m *Monitor) probeIsolation(ctx context.Context) {
	for pause.For(ctx, pause.Aligned(fitness.Tick)) == nil {
		m.isolated.Store(!m.cfg.HasLeader() && m.mostAreUnresponsive(ctx))
	}
}

func (m *Monitor) mostAreUnresponsive(ctx context.Context) bool {
	deadline := time.Now().Add(fitness.EchoTimeout(m.cfg.Lease))
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	addrs := m.cfg.OtherAddrs()
	var unresponsive atomic.Int64
	var wg sync.WaitGroup
	for _, addr := range addrs {
		wg.Go(func() {
			echo := m.cfg.Transport.Echo(addr)
			defer echo.Close()
			_, err := echo.RoundTrip(ctx)
			if !time.Now().Before(deadline) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH) {
				unresponsive.Add(1)
			}
		})
	}
	wg.Wait()
	return 2*int(unresponsive.Load()) > len(addrs)+1
}
