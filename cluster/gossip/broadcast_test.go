package gossip

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

// An update that replaces a queued one gets the same id in memberlist's queue as the next message, which overwrites it if
// their lengths are equal. The long probe interval keeps an exchange of the full state from hiding the loss.
func TestRepeatedUpdatesDoNotStarve(t *testing.T) {
	t.Parallel()
	rareProbes := func(c *Config) { c.ProbeInterval = time.Hour }
	a := start(t, "a", 1, rareProbes)
	b := start(t, "b", 2, rareProbes, withSeeds(a.Addr()))
	requireMembers(t, "a b", a, b)

	for round := range uint32(2) {
		state := fitness.State{Known: true, Figures: fitness.Figures{fitness.BestLink: round + 1}}
		require.Eventually(t, func() bool {
			if a.Fitness("b") == state && b.Fitness("a") == state {
				return true
			}
			for _, n := range []*node{a, a, a, b, b, b} { // Nodes repeat their figures in each tick.
				assert.NoError(t, n.SetFitness(state))
			}
			return false
		}, wait, fitness.Tick, "round %d", round)
	}
}
