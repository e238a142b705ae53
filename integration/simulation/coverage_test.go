package simulation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	// minSeedsForCoverage is the number of seeds from which the averages are reliable.
	minSeedsForCoverage = 100
	// minEventsForCoverage postpones the limits of the rarest events to longer runs. An event that occurs six times in
	// 100 seeds is missing by chance from one such run in 400.
	minEventsForCoverage = 2
)

// coverageLimits lists how often each event must occur per seed, on average. The invariants prove nothing about a case
// that the runs no longer reach. The limits are at most a quarter of the usual rates.
type coverageLimits []struct {
	event   string
	perSeed float64
}

// format lists how often each event has occurred.
func (limits coverageLimits) format(total Coverage) string {
	var counts []string
	for _, l := range limits {
		counts = append(counts, fmt.Sprintf("%d %s", total[l.event], l.event))
	}
	return strings.Join(counts, ", ")
}

// tooRare returns the events that have missed their limit in a run of the given number of seeds.
func (limits coverageLimits) tooRare(total Coverage, seeds int) (events []string) {
	for _, l := range limits {
		required := int(l.perSeed * float64(seeds))
		if seeds >= minSeedsForCoverage && required >= minEventsForCoverage && total[l.event] < required {
			events = append(events, l.event)
		}
	}
	return events
}

func TestCoverageLimitsApplyToRunsThatAreLongEnough(t *testing.T) {
	limits := coverageLimits{{commits, 4}, {fenceTimeouts, 0.005}}
	require.Empty(t, limits.tooRare(Coverage{}, 99))
	require.Equal(t, []string{commits}, limits.tooRare(Coverage{commits: 399}, 100))
	require.Equal(t, []string{fenceTimeouts}, limits.tooRare(Coverage{commits: 1600, fenceTimeouts: 1}, 400))
	require.Empty(t, limits.tooRare(Coverage{commits: 1600, fenceTimeouts: 2}, 400))
}
