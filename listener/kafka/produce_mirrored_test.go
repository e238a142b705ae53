package kafka

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/mirrortest"
)

func TestBatchInFlightDoesNotOvertakeAcrossAPromotion(t *testing.T) {
	f := newFixture(t)
	f.CreateMirroredTopic(t, "t")
	require.Equal(t, codePolicyViolation, produceBatch(t, f.dial(t), 3, sequencedBatch(t, 0)).ErrorCode)

	c := f.dial(t)
	f.Meta.MustApply(t, mirrortest.BeginPromotion("t"))
	require.Equal(t, codeNotEnoughReplicas, produceBatch(t, c, 3, sequencedBatch(t, 0)).ErrorCode)
	f.Meta.MustApply(t, mirrortest.Promote("t"))
	require.Equal(t, codeNotLeader, produceBatch(t, c, 3, sequencedBatch(t, 2)).ErrorCode)
	for _, sequence := range []int32{0, 2} {
		require.EqualValues(t, sequence, produceBatch(t, c, 3, sequencedBatch(t, sequence)).BaseOffset)
	}
}
