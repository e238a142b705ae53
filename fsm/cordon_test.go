package fsm

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

func cordon(nodeID string, cordoned bool) *metav1.Command {
	return NewCommand(&metav1.CordonNode{NodeId: nodeID, Cordoned: cordoned})
}

func TestCordonLastsUntilItIsLifted(t *testing.T) {
	require.Contains(t, newFiveNodes(t, FeatureLevelQueues).apply(cordon("n1", true)).GetRejection().GetMessage(), "requires feature level 16")
	m := newFiveNodes(t, FeatureLevelCordons)
	require.Contains(t, m.apply(cordon("n9", true)).GetRejection().GetMessage(), "does not exist")
	before := m.state.View()
	m.mustApply(cordon("n1", true))
	require.False(t, before.Cordoned("n1"), "a view is immutable")

	m.mustApply(textCommand(t, `register_node {node_id: "n1" incarnation: "j" metadata_replica_id: "n1/m2" raft_addr: "h:2" feature_level: %d}`, FeatureLevel))
	m.mustApply(NewCommand(&metav1.SetNodeState{NodeId: "n1", State: NodeActive}))
	require.NoError(t, m.state.Restore(bytes.NewReader(snapshotOf(t, m.state.View()))))
	require.True(t, m.state.View().Cordoned("n1"))

	m.mustApply(cordon("n1", false))
	require.Zero(t, m.state.View().LeaderHandicap("n1", 0))
}

func TestCordonRanksBetweenSlowAndFailingNodes(t *testing.T) {
	m := newFiveNodes(t, FeatureLevelCordons)
	m.mustApply(cordon("n1", true))
	v := m.state.View()
	for _, handicap := range []func(string, fitness.Causes) int{v.LeaderHandicap, v.MetadataLeaderHandicap} {
		require.IsIncreasing(t, []int{
			handicap("n2", fitness.Of(fitness.DiskSlow)), handicap("n1", 0), handicap("n2", fitness.Of(fitness.StoreUnavailable)),
		})
	}
}
