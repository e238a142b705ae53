package admin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestValidationNeedsTheFeatureLevel(t *testing.T) {
	f := newFixture(t)
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelSchemas-1)
	f.Meta.CreateTopic(t, "v", 1, nil)
	for key, value := range map[string]string{fsm.ConfigSchemaValidation: "observe", fsm.ConfigKeyValidation: "true", fsm.ConfigValueValidation: "True"} {
		_, err := f.AlterTopic(t.Context(), TopicChange{Name: "v", Set: map[string]string{key: value}})
		brokertest.RequireReason(t, reason.FeatureLevelTooLow, err)
	}
	_, err := f.AlterTopic(t.Context(), TopicChange{Name: "v", Set: map[string]string{fsm.ConfigSchemaValidation: "off"}})
	require.NoError(t, err)
}

func TestConditionalAppendNeedsTheFeatureLevel(t *testing.T) {
	f := newFixture(t)
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelTransactions-1)
	f.Meta.CreateTopic(t, "c", 2, nil)
	_, err := f.AlterTopic(t.Context(), TopicChange{Name: "c", Set: map[string]string{fsm.ConfigConditionalAppend: "true"}})
	brokertest.RequireReason(t, reason.FeatureLevelTooLow, err)
}
