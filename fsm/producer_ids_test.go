package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFirstProducerIDOfTopics(t *testing.T) {
	m := newMachine(t, initCluster(2), setLevel(FeatureLevelSafeguards-1), allocateIDs(10),
		createTopic(1, "old", 1, nil), createTopic(2, "deleted-early", 1, nil), deleteTopic(2, "deleted-early"))
	require.Zero(t, m.state.View().FreshProducerID(), "an older release would reach another state")
	m.mustApply(setLevel(FeatureLevelSafeguards))
	m.mustApply(allocateIDs(10))
	m.mustApply(createTopic(3, "deleted-early", 1, nil))
	m.mustApply(createTopic(4, "recreated", 1, nil))
	m.mustApply(deleteTopic(4, "recreated"))
	m.mustApply(allocateIDs(10))
	m.state = &State{view: restoreView(t, snapshotOf(t, m.state.View()))}
	m.mustApply(createTopic(5, "recreated", 1, nil))
	m.mustApply(createTopic(6, "new", 1, nil))

	got := make(map[string]int64)
	for topic := range m.state.View().Topics() {
		got[topic.Name] = topic.FirstProducerID
	}
	require.Equal(t, map[string]int64{"old": 11, "deleted-early": 11, "recreated": 21, "new": 0}, got)
	require.EqualValues(t, 21, m.state.View().FreshProducerID())
}
