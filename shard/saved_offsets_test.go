package shard

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/shard/group"
)

// Saved offsets need no log entry of their own to expire.
func TestSavedOffsetsAreMeasuredUntilTheyExpire(t *testing.T) {
	s := &Shard{fsm: newReplicaFSM(0, 0, nil)}
	state, collector := s.fsm.state, newSavedOffsetsCollector(func() []*Shard { return []*Shard{s} })
	require.NoError(t, state.groups.Commit(1, &group.Commit{Group: "g", Offsets: []group.Offset{{PartitionID: 1}}}, state.isDropped))
	_, err := state.groups.Apply(1, group.Command{
		Group: "g", Delete: &group.Delete{}, DiscardPending: true, Save: &group.Save{TimeMs: 1, ExpiresMs: 90_000},
	})
	require.NoError(t, err)
	state.tick(60_000)
	require.Positive(t, testutil.ToFloat64(collector))
	state.tick(120_000)
	require.Zero(t, testutil.ToFloat64(collector))
}
