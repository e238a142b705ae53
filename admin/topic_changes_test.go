package admin

import (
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
