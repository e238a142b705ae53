package admin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/merge"
)

func TestEnableCompaction(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelMerges-1)
	compact := map[string]string{fsm.ConfigCleanupPolicy: "compact"}
	f.Meta.CreateTopic(t, "t", 1, compact)
	describe := func() *streamhousev1.PartitionCompaction {
		res, err := f.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: "t", IncludeCompaction: true})
		require.NoError(t, err)
		return res.Topic.Partitions[0].Compaction
	}
	_, err := f.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: "t", EnableCompaction: true})
	brokertest.RequireReason(t, reason.FeatureLevelTooLow, err)
	require.Contains(t, describe().Explanation, "finish the upgrade")

	f.Meta.FinishUpgrade(t)
	require.Equal(t, "held since the upgrade", describe().Explanation)
	storage, err := f.GetClusterStorage(ctx, &streamhousev1.GetClusterStorageRequest{})
	require.NoError(t, err)
	require.Equal(t, []string{"t"}, storage.HeldTopics)
	for _, uncompacted := range []*streamhousev1.AlterTopicRequest{
		{Name: "pad", EnableCompaction: true},
		{Name: "t", EnableCompaction: true, UnsetConfig: []string{fsm.ConfigCleanupPolicy}},
		{Name: "t", EnableCompaction: true, SetConfig: map[string]string{fsm.ConfigCleanupPolicy: "delete"}},
	} {
		_, err := f.AlterTopic(ctx, uncompacted)
		require.Equal(t, "enable_compaction", brokertest.RequireReason(t, reason.InvalidField, err)["field"])
	}
	res, err := f.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: "t", SetConfig: compact})
	require.NoError(t, err)
	require.True(t, res.Topic.CompactionHeld, "a tool that sets the same policy again must not end the hold")

	for range 2 {
		_, err = f.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: "t", EnableCompaction: true})
		require.NoError(t, err)
		require.Equal(t, merge.CompactionClean.String(), describe().State)
	}
}

func TestExplainCompaction(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	in := func(d time.Duration) int64 { return now.Add(d).UnixMilli() }
	topic := &fsm.Topic{Config: map[string]string{fsm.ConfigCleanupPolicy: "compact"}}
	due := merge.Compaction{State: merge.CompactionDue, DueSinceMs: in(-time.Hour)}
	failed := func(ago time.Duration) mergeProgress {
		return mergeProgress{LastFailure: &routing.MergeFailure{TimeMs: in(-ago), Reason: "compact", Message: "only for cluster operators"}}
	}
	for want, c := range map[string]struct {
		state    merge.Compaction
		progress mergeProgress
	}{
		"no uploaded records": {state: merge.Compaction{State: merge.CompactionClean}},
		"the new records are younger than min.compaction.lag.ms":                          {state: merge.Compaction{State: merge.CompactionTooYoung}},
		"dirty 49% of 50% (min.cleanable.dirty.ratio)":                                    {state: merge.Compaction{State: merge.CompactionBelowRatio, DirtyRatio: 0.499}},
		"dirty 12% of 50% (min.cleanable.dirty.ratio), or in 2h":                          {state: merge.Compaction{State: merge.CompactionBelowRatio, DirtyRatio: 0.125, DueSinceMs: in(2 * time.Hour)}},
		"few new records; waiting up to 9m for more":                                      {state: merge.Compaction{State: merge.CompactionSettling, DueSinceMs: in(9 * time.Minute)}},
		"due for 1h; no leader":                                                           {due, mergeProgress{Obstacle: "no leader"}},
		"due for 1h; running or waiting for its turn":                                     {due, failed(2 * time.Hour)},
		"due for 1h; a pass in this shard failed 1m ago, see streamhouse cluster storage": {due, failed(time.Minute)},
	} {
		require.Equal(t, want, explainCompaction(topic, &fsm.Partition{}, c.state, c.progress, now))
	}
}
