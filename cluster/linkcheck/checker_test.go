package linkcheck

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// condition is how the peer n2 appears to n1. The zero value is a healthy peer.
type condition struct {
	dropsSYN, dropsUDP, wrongKey, latePings, down, leaving, badCertificate bool
	dialErr                                                                error
	faults                                                                 fitness.Causes
}

type fakePeer struct{ atomic.Pointer[condition] }

func (p *fakePeer) Member(string) (gossip.Member, bool) {
	return gossip.Member{RaftAddr: "n2.example:7000", Leaving: p.Load().leaving}, !p.Load().down
}

func (p *fakePeer) Fitness(string) fitness.State { return fitness.State{Faults: p.Load().faults} }

func (p *fakePeer) Arrivals(string) gossip.Arrivals {
	switch c := p.Load(); {
	case c.wrongKey:
		return gossip.Arrivals{Rejected: time.Now()}
	case c.dropsUDP:
		return gossip.Arrivals{}
	default:
		return gossip.Arrivals{Accepted: time.Now()}
	}
}

func (p *fakePeer) RespondsToPing(context.Context, string) bool {
	c := p.Load()
	return !c.dropsUDP && !c.wrongKey && !c.latePings
}

func (p *fakePeer) dial(ctx context.Context, _ string) (net.Conn, error) {
	if p.Load().dropsSYN {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	conn, _ := net.Pipe()
	return conn, p.Load().dialErr
}

func (p *fakePeer) handshakeProblem(addr string) string {
	if p.Load().badCertificate && addr == "pipe" {
		return "its certificate expired"
	}
	return ""
}

// startChecker returns a function that keeps n2 in a condition for a time, and returns the kinds of fault that follow.
func startChecker(t *testing.T) (hold func(condition, time.Duration) []string) {
	t.Helper()
	peer, reg := new(fakePeer), prometheus.NewRegistry()
	peer.Store(new(condition))
	c := New(Config{
		NodeID: "n1", Nodes: func() []*fsm.Node { return []*fsm.Node{{ID: "n1"}, {ID: "n2", RaftAddr: "n2.example:7000"}} },
		Gossip: peer, Dial: peer.dial, HandshakeProblem: peer.handshakeProblem, Logger: slog.New(slog.DiscardHandler), Registerer: reg,
	})
	var wg sync.WaitGroup
	wg.Go(func() { _ = c.Run(t.Context()) })
	t.Cleanup(wg.Wait)
	return func(cond condition, d time.Duration) (kinds []string) {
		peer.Store(&cond)
		require.NoError(t, pause.For(t.Context(), d))
		synctest.Wait()
		for _, f := range c.Faults() {
			require.Equal(t, "n2", f.GetNodeId())
			kinds = append(kinds, f.GetKind())
		}
		families, err := reg.Gather()
		require.NoError(t, err)
		var exported []string
		for _, m := range families[0].GetMetric() {
			if m.GetGauge().GetValue() == 1 {
				exported = append(exported, m.GetLabel()[0].GetValue())
			}
		}
		require.Equal(t, kinds, exported)
		return kinds
	}
}

func TestFaults(t *testing.T) {
	for name, tc := range map[string]struct {
		condition condition
		want      []string
	}{
		"new connections time out":      {condition{dropsSYN: true}, []string{"connect"}},
		"new connections are refused":   {condition{dialErr: syscall.ECONNREFUSED}, []string{"connect"}},
		"UDP is blocked":                {condition{dropsUDP: true}, []string{"gossip"}},
		"the gossip key differs":        {condition{wrongKey: true}, []string{"gossip_key"}},
		"the certificate has expired":   {condition{badCertificate: true}, []string{"tls"}},
		"a full link delays every ping": {condition{latePings: true}, nil},
		"the whole link is cut":         {condition{dropsSYN: true, dropsUDP: true}, nil},
		"the peer is down":              {condition{dropsUDP: true, down: true}, nil},
		"the peer is stopping":          {condition{dialErr: syscall.ECONNREFUSED, leaving: true}, nil},
		"the peer blames its network":   {condition{dropsSYN: true, faults: fitness.Of(fitness.Network)}, nil},
		"this node has no descriptor":   {condition{dialErr: syscall.EMFILE}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hold := startChecker(t)
				require.Empty(t, hold(condition{}, time.Minute))
				require.Equal(t, tc.want, hold(tc.condition, 20*time.Second))
				require.Empty(t, hold(condition{}, connectTimeout+2*retryInterval))
			})
		})
	}
}

func TestBriefLossIsNoFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hold := startChecker(t)
		for range 20 {
			require.Empty(t, hold(condition{dropsSYN: true}, 2*connectTimeout))
			require.Empty(t, hold(condition{}, connectTimeout+retryInterval+time.Millisecond))
		}
	})
}
