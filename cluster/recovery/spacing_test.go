package recovery

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

type leaderState struct{ *fsm.State }

func (leaderState) IsLeader() bool { return true }

func TestBackupIntervalScalesWithPartitions(t *testing.T) {
	state := fsm.New()
	apply := func(cmd *metav1.Command) {
		res, err := state.Apply(state.View().Index()+1, cmd)
		require.NoError(t, err)
		require.Nil(t, res.GetRejection())
	}
	apply(&metav1.Command{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1}}})
	c := &Checkpointer{cfg: Config{Metadata: leaderState{state}}, lastAt: time.Unix(100, 0)}
	c.last.Store(state.View())
	apply(fsm.CreateTopicCommand("small", [16]byte{1}, 1, nil)(1))
	require.True(t, c.due(c.lastAt))
	apply(fsm.CreateTopicCommand("large", [16]byte{2}, 2*itemsPerTick, nil)(1))
	require.False(t, c.due(c.lastAt.Add(checkpointTick)))
	require.True(t, c.due(c.lastAt.Add(2*checkpointTick)))
}
