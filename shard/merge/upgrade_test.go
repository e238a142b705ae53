package merge

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// An older node exits if it meets a command that it does not know, and it kept every value of a compacted topic.
func TestUpgradeStartsMergesButNotCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAtLevel(t, defaultPolicy, fsm.FeatureLevelMerges-1)
		id := f.createCompacted("t", 1)[0]
		f.uploadEachMinute(fanIn, id)
		require.False(t, f.step(f.merger), "no job may run while the cluster can have older nodes")

		f.propose(&metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevelMerges}}})
		f.compact()
		require.Len(t, f.partition(id).Segments, 1)
		require.Equal(t, f.written[id], f.stored(id), "an upgrade must not delete records")

		f.propose(fsm.NewCommand(&metav1.AlterTopic{Name: "t", EnableCompaction: true}))
		f.compact()
		require.Len(t, f.stored(id), 1)
	})
}
