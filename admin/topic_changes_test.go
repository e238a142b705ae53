package admin

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestValidationNeedsTheFeatureLevel(t *testing.T) {
	f := newFixture(t)
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelSchemas-1)
	f.Meta.CreateTopic(t, "v", 1, nil)
	for key, value := range map[string]string{fsm.ConfigSchemaValidation: "observe", fsm.ConfigKeyValidation: "true", fsm.ConfigValueValidation: "True"} {
		_, err := f.AlterTopic(t.Context(), &streamhousev1.AlterTopicRequest{Name: "v", SetConfig: map[string]string{key: value}})
		brokertest.RequireReason(t, reason.FeatureLevelTooLow, err)
	}
	_, err := f.AlterTopic(t.Context(), &streamhousev1.AlterTopicRequest{Name: "v", SetConfig: map[string]string{fsm.ConfigSchemaValidation: "off"}})
	require.NoError(t, err)
}

func TestConditionalAppendNeedsTheFeatureLevel(t *testing.T) {
	f := newFixture(t)
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelTransactions-1)
	f.Meta.CreateTopic(t, "c", 2, nil)
	_, err := f.AlterTopic(t.Context(), &streamhousev1.AlterTopicRequest{Name: "c", SetConfig: map[string]string{fsm.ConfigConditionalAppend: "true"}})
	brokertest.RequireReason(t, reason.FeatureLevelTooLow, err)
}

func TestUnusableConfigsAreRejectedUnlessTheyAreStored(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.CreateTopic(t, "plain", 1, nil)
	for i, unusable := range []map[string]string{
		{fsm.ConfigDeleteRetention: "-1"},
		{fsm.ConfigMinCompactionLag: "-1"},
		{fsm.ConfigMaxCompactionLag: "0"},
		{fsm.ConfigSegmentMs: "0"},
		{fsm.ConfigMinDirtyRatio: "50"},
		{fsm.ConfigMinDirtyRatio: "NaN"},
		{fsm.ConfigMinCompactionLag: "2", fsm.ConfigMaxCompactionLag: "1"},
	} {
		stored := f.Meta.CreateTopic(t, "stored"+strconv.Itoa(i), 1, unusable).Name
		for _, options := range []TopicOptions{{}, {KafkaRules: true}, {KafkaRules: true, ValidateOnly: true}} {
			alter := func(name string, set map[string]string) error {
				return f.AlterTopics(t.Context(), []TopicChange{{Name: name, Set: set}}, options)[0].Err
			}
			created := f.CreateTopics(t.Context(), []NewTopic{{Name: "new", Partitions: 1, Config: unusable}}, options)[0]
			require.ErrorContains(t, created.Err, "must be", unusable)
			require.ErrorContains(t, alter("plain", unusable), "must be", unusable)
			require.NoError(t, alter(stored, unusable))
			require.NoError(t, alter(stored, map[string]string{fsm.ConfigRetentionMs: "-1"}))
		}
	}
}
