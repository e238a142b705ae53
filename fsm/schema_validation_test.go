package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestValidationConfigsCombine(t *testing.T) {
	const mode, key, value, byTopic = ConfigSchemaValidation, ConfigKeyValidation, ConfigValueValidation, TopicNameStrategy
	for _, c := range []struct {
		config map[string]string
		want   SchemaValidation
	}{
		{nil, SchemaValidation{}},
		{map[string]string{ConfigValueSubjectStrategy: "RecordNameStrategy"}, SchemaValidation{}},
		{map[string]string{mode: "id"}, SchemaValidation{ValidationID, "", byTopic, "."}},
		{map[string]string{value: "TRUE"}, SchemaValidation{ValidationID, "", byTopic, "."}},
		{map[string]string{key: "true"}, SchemaValidation{ValidationID, byTopic, "", "."}},
		{map[string]string{mode: "observe", key: "true"}, SchemaValidation{ValidationObserve, byTopic, byTopic, "."}},
		{map[string]string{mode: "payload", key: "true", value: "false"}, SchemaValidation{ValidationPayload, byTopic, "", "."}},
		{map[string]string{mode: "off", key: "true", value: "true"}, SchemaValidation{}},
		{map[string]string{mode: "id", value: "false"}, SchemaValidation{}},
		{
			map[string]string{
				key: "true", value: "true", ConfigSchemaContext: "staging",
				ConfigKeySubjectStrategy: "RecordNameStrategy", ConfigValueSubjectStrategy: strategyPackage + "TopicRecordNameStrategy",
			},
			SchemaValidation{ValidationID, RecordNameStrategy, TopicRecordNameStrategy, ".staging"},
		},
	} {
		topic := &Topic{Config: NormalizeConfig(c.config)}
		require.NoError(t, ValidateConfig(topic.Config))
		got, on := topic.SchemaValidation()
		require.Equal(t, c.want, got, "%v", c.config)
		require.Equal(t, c.want.Mode != "", on, "%v", c.config)
	}
}

func TestUnsetValidationConfigsShowWhatApplies(t *testing.T) {
	got, _ := (&Topic{Config: map[string]string{ConfigKeyValidation: "true"}}).ImpliedConfig(ConfigSchemaValidation)
	require.Equal(t, "id", got)
	got, _ = (&Topic{Config: map[string]string{ConfigSchemaValidation: "payload"}}).ImpliedConfig(ConfigValueValidation)
	require.Equal(t, "true", got)
}

func TestInvalidValidationConfigsAreRejected(t *testing.T) {
	for key, value := range map[string]string{
		ConfigSchemaValidation: "true", ConfigKeyValidation: "1", ConfigValueSubjectStrategy: "com.example.Strategy", ConfigSchemaContext: "a b",
	} {
		require.ErrorContains(t, ValidateConfig(NormalizeConfig(map[string]string{key: value})), key)
		_, err := ParseKafkaConfig(key, value)
		require.ErrorContains(t, err, key)
	}
}
