package vitals

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// worriedEchoes is the number of echoes in a round while a node is worried or a link is slow, shared among the peers.
// Packet loss delays only some echoes, so a single one would miss it.
const worriedEchoes = 16

// link identifies a peer's process, so that a restart gets a new connection instead of a failed echo.
type link struct {
	incarnation, addr string
	startedMs         uint64
}

// probeLinks sends rounds of echoes to all peers until ctx is done. In a healthy cluster, a node sends less than one echo
// in each tick on average, whatever the number of peers.
func (m *Monitor) probeLinks(ctx context.Context) {
	echoes := make(map[link]*transport.Echo)
	defer func() { m.connect(echoes, nil) }()
	skipped, slow := 0, false
	for due := time.Now(); pause.For(ctx, time.Until(due)) == nil; {
		due = time.Now().Add(pause.Aligned(fitness.Tick))
		peers := m.peers()
		worried := slow || m.anyNode(func(s fitness.State) bool { return s.Worried })
		waiting := m.cfg.Gossip.Fitness(m.cfg.NodeID).Phase == fitness.Waiting // Rare echoes would miss brief outages.
		if skipped++; len(peers) == 0 || !worried && !waiting && skipped <= len(peers) {
			continue
		}
		count := 1
		if worried {
			count = max(worriedEchoes/len(peers), 1)
		}
		times := make([]time.Duration, len(peers))
		var wg sync.WaitGroup
		for i, e := range m.connect(echoes, peers) {
			wg.Go(func() { times[i] = m.slowestEcho(ctx, e, count) })
		}
		wg.Wait()
		skipped, slow = 0, m.recordLinks(peers, times)
	}
}

// connect returns the Echo of each peer, and closes all others.
func (m *Monitor) connect(echoes map[link]*transport.Echo, peers []gossip.Member) (used []*transport.Echo) {
	for _, p := range peers {
		l := link{p.Incarnation, p.RaftAddr, p.StartedMs}
		if echoes[l] == nil {
			echoes[l] = m.cfg.Transport.Echo(p.RaftAddr)
		}
		used = append(used, echoes[l])
	}
	for l, e := range echoes {
		if !slices.Contains(used, e) {
			e.Close()
			delete(echoes, l)
		}
	}
	return used
}

// slowestEcho returns the longest of up to count round trips. A failure counts as the timeout.
func (m *Monitor) slowestEcho(ctx context.Context, e *transport.Echo, count int) (slowest time.Duration) {
	timeout := fitness.EchoTimeout(m.cfg.Lease)
	for start := time.Now(); count > 0 && time.Since(start) < fitness.Tick/2; count-- {
		echoCtx, cancel := context.WithTimeout(ctx, timeout)
		took, err := e.RoundTrip(echoCtx)
		cancel()
		if err != nil {
			return timeout
		}
		slowest = max(slowest, took)
	}
	return slowest
}

// recordLinks records a round of echoes, and reports whether any link was slow.
func (m *Monitor) recordLinks(peers []gossip.Member, times []time.Duration) (slow bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	slow = m.links.record(times, m.cfg.Lease)
	m.unreachable = make(map[string]bool)
	for i, p := range peers {
		m.unreachable[p.NodeID] = times[i] >= fitness.EchoTimeout(m.cfg.Lease)
	}
	return slow
}
