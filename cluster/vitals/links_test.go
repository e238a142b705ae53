package vitals

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestEchoTimeoutCountsForEachTickThatItTook(t *testing.T) {
	m := &Monitor{cfg: Config{Lease: 2 * time.Second}}
	expect := func(took time.Duration, wantMs ...uint32) {
		t.Helper()
		m.recordLinks(nil, []time.Duration{took})
		for tick, want := range wantMs {
			require.Equal(t, want, m.links.take()[fitness.BestLink], "tick %d", tick)
		}
	}
	expect(fitness.EchoTimeout(m.cfg.Lease), 4000, 0) // The first slow round counts only once.
	expect(fitness.EchoTimeout(m.cfg.Lease), 4000, 4000, 4000, 4000, 0)
	expect(fitness.EchoTimeout(m.cfg.Lease), 4000, 4000)
	expect(time.Millisecond, 1, 0)

	m.cfg.Lease = 500 * time.Millisecond
	expect(fitness.EchoTimeout(m.cfg.Lease), 1000, 0)
	expect(5*time.Second, 5000, 0) // Only a pause of the process can exceed the timeout.
}

func TestDiagnosisOfLinksWithLongLease(t *testing.T) {
	for _, lease := range []time.Duration{2 * time.Second, 5 * time.Second} {
		fast, slow, dead := time.Millisecond, fitness.SlowDelay(lease)+100*time.Millisecond, fitness.EchoTimeout(lease)
		peers := []fitness.Peer{
			{State: fitness.State{Figures: fitness.Figures{fitness.BestLink: 1, fitness.WorstLink: 1}}},
			{State: fitness.State{Figures: fitness.Figures{fitness.BestLink: 1, fitness.WorstLink: 60_000}}, Unreachable: true},
		}
		// The link to the second peer is dead in every round.
		diagnose := func(echoesToFirst ...time.Duration) (seen fitness.Causes) {
			m, assessor, now := &Monitor{cfg: Config{Lease: lease}}, fitness.NewAssessor(lease, nil), time.Now()
			for _, took := range echoesToFirst {
				m.recordLinks(nil, []time.Duration{took, dead})
				peers[0].Unreachable = took == dead
				for range dead / fitness.Tick {
					now = now.Add(fitness.Tick)
					faults := assessor.Assess(now, fitness.Sample{Figures: m.links.take()}, peers).Faults
					require.False(t, seen != 0 && faults == 0, "the fault has ended although the link is dead, lease %v", lease)
					seen |= faults
				}
			}
			return seen
		}
		assert.Equal(t, fitness.Of(fitness.Network), diagnose(dead, dead, dead), "both links are dead, lease %v", lease)
		assert.True(t, diagnose(slow, slow, slow).Has(fitness.Network), "the other link stays slow, lease %v", lease)
		assert.Equal(t, fitness.Of(fitness.PeerUnreachable), diagnose(fast, fast, slow, fast, fast), "one slow echo, lease %v", lease)
		assert.Equal(t, fitness.Of(fitness.PeerUnreachable), diagnose(fast, fast, dead, fast, fast), "one failed echo, lease %v", lease)
	}
}

func TestTicksThatARoundOfEchoesCovers(t *testing.T) {
	const fast, slow, dead = time.Millisecond, 900 * time.Millisecond, 4 * time.Second
	for name, c := range map[string]struct {
		rounds      [][]time.Duration // A tick follows each of them.
		best, worst []uint32          // of the ticks from the last round on
	}{
		"healthy links":        {[][]time.Duration{{fast, fast}}, []uint32{1, 0}, []uint32{1, 0}},
		"one dead link":        {[][]time.Duration{{fast, dead}}, []uint32{1, 1, 1, 1, 0}, []uint32{4000, 4000, 4000, 4000, 0}},
		"the first slow round": {[][]time.Duration{{slow, dead}}, []uint32{900, 0, 0, 0, 0}, []uint32{4000, 4000, 4000, 4000, 0}},
		"a second slow round":  {[][]time.Duration{{slow, dead}, {slow, dead}}, []uint32{900, 900, 900, 900, 0}, []uint32{4000, 4000, 4000, 4000, 0}},
		"a repaired link":      {[][]time.Duration{{dead, dead}, {fast, fast}}, []uint32{1, 0}, []uint32{1, 0}},
	} {
		m := &Monitor{cfg: Config{Lease: 2 * time.Second}}
		var f fitness.Figures
		for _, times := range c.rounds {
			m.recordLinks(nil, times)
			f = m.links.take()
		}
		for tick := range c.best {
			require.Equal(t, []uint32{c.best[tick], c.worst[tick]}, []uint32{f[fitness.BestLink], f[fitness.WorstLink]}, "%s, tick %d", name, tick)
			f = m.links.take()
		}
	}
}
