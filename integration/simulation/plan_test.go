package simulation

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPlansAreDeterministicAndValid(t *testing.T) {
	drawn, recovers := make(map[Kind]bool), false
	for seed := range uint64(1000) {
		p := NewPlan(seed)
		require.Equal(t, p, NewPlan(seed), "a seed must determine the plan")
		require.GreaterOrEqual(t, len(p.Kinds()), minKinds, "%s", p)
		recovers = recovers || p.RecoverAt > 0
		losses := 0
		for _, f := range p.Faults {
			drawn[f.Kind] = true
			require.NotEqual(t, f.Node, f.Other)
			require.Less(t, f.At, p.Duration)
			if f.Kind.losesReplica() {
				losses++
			}
		}
		require.LessOrEqual(t, losses, 1, "%s", p)
	}
	require.Len(t, drawn, len(kinds)+len(mergeKinds)+len(gatewayKinds)+2, "every kind must occur, including CorruptObject and CorruptPage")
	require.True(t, recovers, "some plans must recover from the bucket")
	for seed := range regressionSeeds {
		require.False(t, NewPlan(seed).CorruptsObjects(), "seed %d found its bug without corrupt objects", seed)
		require.Zero(t, NewPlan(seed).LogRetainAge, "seed %d found its bug without expiring records", seed)
		require.Zero(t, NewPlan(seed).RecoverAt, "seed %d found its bug without a recovery", seed)
		require.Subset(t, kinds, NewPlan(seed).Kinds(), "seed %d found its bug without the faults for merges and gateways", seed)
	}
}
