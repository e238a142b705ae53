package charts

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
)

func TestRequestsForSamplesAreLimited(t *testing.T) {
	n := newTestNode()
	read := func(selections, keys int) error {
		sel := &nodev1.SampleSelection{Field: ledPartitions.id, Keys: slices.Repeat([]*nodev1.SampleKey{{}}, keys)}
		all := slices.Repeat([]*nodev1.SampleSelection{sel}, selections)
		_, err := n.ReadSamples(&nodev1.ReadSamplesRequest{StepTicks: 1, Points: maxPoints, Selections: all})
		return err
	}
	require.NoError(t, read(maxSelections, maxLines))
	require.ErrorContains(t, read(maxSelections+1, 0), "expected at most")
	require.ErrorContains(t, read(1, maxLines+1), "expected at most")
	_, err := n.RankSamples(&nodev1.RankSamplesRequest{Fields: make([]string, maxSelections+1)})
	require.ErrorContains(t, err, "the limit is")

	for _, name := range Dashboards() {
		p, err := newPlan(Request{Dashboard: name})
		require.NoError(t, err)
		require.LessOrEqual(t, len(p.selections(nil)), maxSelections, "the selections of dashboard %s", name)
	}
}
