package admin

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
)

// The peers of the fixture send no report, so n2 looks like a leader that is down.
func TestStorageStatusWithoutLeaderReport(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	failure := routing.MergeFailure{Shard: 0, TimeMs: 5, Reason: "merge", Message: "denied"}
	f.cfg.Report = func(context.Context) *routing.NodeReport {
		return &routing.NodeReport{Merges: &routing.MergeReport{Failures: []routing.MergeFailure{failure}}}
	}
	id := f.Meta.CreateTopic(t, "t", 2, nil).PartitionIDs[1]
	f.Store(t, id, "a")
	f.Upload(t, id, 1)

	s, err := f.GetClusterStorage(t.Context(), &streamhousev1.GetClusterStorageRequest{})
	require.NoError(t, err)
	require.Len(t, s.Shards, 2)
	require.Equal(t, failure.Proto(), s.Shards[0].LastFailure)
	require.Empty(t, s.Shards[0].Obstacle)
	other := s.Shards[1]
	require.Equal(t, "the leader n2 did not respond", other.Obstacle)
	require.Nil(t, other.LastFailure)
	require.Equal(t, int64(1), other.Segments)
	require.Equal(t, int64(1000), other.LiveBytes+other.DeadBytes)
}

func TestMergeObstacle(t *testing.T) {
	require.Contains(t, mergeObstacle(fsm.FeatureLevelMerges-1, "n1", &routing.NodeReport{}), "upgrade all nodes")
	require.Equal(t, "no leader", mergeObstacle(fsm.FeatureLevelMerges, "", nil))
	for want, report := range map[string]*routing.NodeReport{
		"disabled on the leader n1":        {Merges: &routing.MergeReport{Disabled: true}},
		"paused on the leader n1":          {Merges: &routing.MergeReport{Paused: true}},
		"n1 cannot reach the object store": {Merges: &routing.MergeReport{Paused: true}, ObjectStoreError: "timeout"},
	} {
		require.Contains(t, mergeObstacle(fsm.FeatureLevelMerges, "n1", report), want)
	}
}
