package vitals

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestEchoTimeoutCountsForEachTickThatItTook(t *testing.T) {
	m := &Monitor{cfg: Config{Lease: 2 * time.Second}}
	expect := func(took time.Duration, wantMs ...uint32) {
		t.Helper()
		m.recordLinks(nil, []time.Duration{took})
		for tick, want := range wantMs {
			require.Equal(t, want, m.takeLinksLocked()[fitness.BestLink], "tick %d", tick)
		}
	}
	expect(fitness.EchoTimeout(m.cfg.Lease), 4000, 4000, 4000, 4000, 0)
	expect(fitness.EchoTimeout(m.cfg.Lease), 4000, 4000)
	expect(time.Millisecond, 1, 0)

	m.cfg.Lease = 500 * time.Millisecond
	expect(fitness.EchoTimeout(m.cfg.Lease), 1000, 0)
	expect(5*time.Second, 5000, 0) // Only a pause of the process can exceed the timeout.
}
