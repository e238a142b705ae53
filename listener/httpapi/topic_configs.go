package httpapi

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// TopicConfig is one config of a topic.
type TopicConfig struct {
	Name         string `json:"name" example:"retention.ms" doc:"The config's name, which is the same as in Kafka."`
	Value        string `json:"value" example:"2592000000" doc:"The value that the topic sets, or else the default."`
	Default      string `json:"default" example:"604800000" doc:"The value for topics that do not set the config."`
	Explicit     bool   `json:"explicit" doc:"Whether the topic sets the config."`
	HasEffect    bool   `json:"has_effect" doc:"False for a config that is stored only for compatibility with Kafka."`
	Description  string `json:"description" doc:"What the config does."`
	Note         string `json:"note,omitzero" doc:"Present if the value that the topic sets cannot take effect. It says which value applies instead, and why."`
	AppliedValue string `json:"applied_value,omitzero" doc:"The value that applies instead, if there is a note."`
}

// TopicConfigs lists the configs of a topic.
type TopicConfigs struct {
	Configs []TopicConfig `json:"configs" doc:"All supported configs, sorted by name. The list is empty if the caller may change the configs but is denied describe-configs."`
}

// ConfigChange describes changes to the configs of a topic.
type ConfigChange struct {
	Set     ConfigValues `json:"set,omitzero" example:"{\"retention.ms\":\"30d\"}" doc:"The configs to set, by name."`
	Unset   []string     `json:"unset,omitzero" example:"[\"retention.bytes\"]" doc:"The configs to reset to their defaults."`
	Confirm bool         `json:"confirm,omitzero" doc:"Accepts that the change can delete records. Without it, such a change of a topic that has records fails with CONFIRMATION_REQUIRED."`
}

// ConfigValues holds the values of topic configs by name.
type ConfigValues map[string]ConfigValue

func (v ConfigValues) strings() map[string]string {
	out := make(map[string]string, len(v))
	for name, value := range v {
		out[name] = string(value)
	}
	return out
}

// ConfigValue is the value of a topic config. A request may contain it as a string or as a number.
type ConfigValue string

// UnmarshalJSON implements json.Unmarshaler. It keeps the text of a number, so that a large integer stays exact.
func (v *ConfigValue) UnmarshalJSON(text []byte) error {
	switch jsontext.Value(text).Kind() {
	case '0':
		*v = ConfigValue(text)
		return nil
	case '"':
		return json.Unmarshal(text, (*string)(v))
	default:
		return fmt.Errorf("got %.40s; must be a string or a number", text)
	}
}

// Schema implements huma.SchemaProvider. Like those of Offset, the keywords are extensions, so that the error for a
// wrong type comes from UnmarshalJSON.
func (ConfigValue) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{
		Description: "Durations and sizes may have a unit, as in 30d or 10GB.",
		Extensions:  map[string]any{"type": []string{huma.TypeString, huma.TypeNumber}},
	}
}

func (s *Server) getTopicConfigs(ctx context.Context, in *TopicPath) (*TopicConfigs, error) {
	t, err := s.locator.FindTopic(ctx, access.DescribeConfigs, in.Topic)
	if err != nil {
		return nil, err
	}
	return s.describeTopicConfigs(ctx, t), nil
}

type alterTopicConfigsInput struct {
	TopicPath
	Body ConfigChange
}

func (s *Server) alterTopicConfigs(ctx context.Context, in *alterTopicConfigsInput) (*TopicConfigs, error) {
	b := &in.Body
	t, err := s.admin.AlterOneTopic(ctx, admin.TopicChange{Name: in.Topic, Set: b.Set.strings(), Unset: b.Unset, Confirm: b.Confirm})
	if err != nil {
		return nil, err
	}
	return s.describeTopicConfigs(ctx, t), nil
}

func (s *Server) describeTopicConfigs(ctx context.Context, t *fsm.Topic) *TopicConfigs {
	out := new(TopicConfigs)
	for _, c := range s.admin.TopicConfigs(ctx, t) {
		out.Configs = append(out.Configs, TopicConfig{
			Name: c.Name, Value: c.Value, Default: c.Default, Explicit: c.Explicit, Note: c.Note, AppliedValue: c.Applied,
			HasEffect: fsm.ConfigHasEffect(c.Name), Description: fsm.ConfigDescription(c.Name),
		})
	}
	return out
}
