package simulation

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

var sickFamily = seedFamily{
	name: "sick", share: 0.17, regressions: sickRegressionSeeds, checkCoverage: checkSickCoverage,
	plan: func(seed uint64) fmt.Stringer { return NewSickPlan(seed) },
	run:  func(seed uint64, dir string, trace *Trace) *Result { return RunSick(NewSickPlan(seed), dir, trace) },
}

// sickRegressionSeeds is like regressionSeeds, for sick runs.
var sickRegressionSeeds = map[uint64]string{
	14: "a node with brief outages won every election that it had caused",
}

func checkSickCoverage(t *testing.T, total Coverage, seedsRun int) {
	t.Helper()
	limits := make(coverageLimits, len(sicknesses))
	for i, s := range sicknesses {
		limits[i].event, limits[i].perSeed = string(s.kind), 0.25/float64(len(sicknesses))
	}
	fmt.Printf("sick: %s\n", limits.format(total))
	require.Empty(t, limits.tooRare(total, seedsRun), "these faults were too rare")
}

func TestSickPlansAreDeterministicAndValid(t *testing.T) {
	drawn := make(map[Kind]bool)
	for i := range sicknesses {
		p := NewSickPlan(uint64(1000 + i))
		require.Equal(t, p, NewSickPlan(p.Seed), "a seed must determine the plan")
		f := p.Faults[0]
		drawn[f.Kind] = true
		require.NotEqual(t, f.Node, f.Other)
		require.Greater(t, f.For, p.reactionLimit()+maxWriteGap, "the end of the fault must not be what resumes the writes")
	}
	require.Len(t, drawn, len(sicknesses), "consecutive seeds must cover every kind")
}
