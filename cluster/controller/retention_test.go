package controller

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/mirrortest"
)

func TestRetentionSkipsTopicsThatFollowTheirSource(t *testing.T) {
	for keep, trims := range map[bool]int{false: 0, true: 1} {
		state := fsm.New()
		apply := func(cmd *metav1.Command) {
			res, err := state.Apply(state.View().Index()+1, cmd)
			require.NoError(t, err)
			require.Nil(t, res.GetRejection())
		}
		apply(fsm.NewCommand(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1}))
		apply(fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}))
		apply(mirrortest.Create(keep))
		apply(mirrortest.AddTopic("t", map[string]string{"retention.bytes": "1"}))
		for _, object := range []string{"old", "new"} {
			p, _ := state.View().Partition(1)
			apply(mirrortest.Commit(object, p, p.NextBase()+10, p.NextBase()+10))
		}
		require.Len(t, planRetention(state.View(), 5000, 0, 10), trims)
		apply(mirrortest.Promote("t"))
		require.Len(t, planRetention(state.View(), 5000, 0, 10), 1)
	}
}
