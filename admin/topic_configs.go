package admin

import (
	"context"
	"strconv"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// TopicConfig is one config of a topic.
type TopicConfig struct {
	Name string
	// Value equals Default unless Explicit is set.
	Value, Default string
	Explicit       bool
	// Note is the result of TopicConfigNote. If there is one, Applied is the value that applies instead of Value.
	Note, Applied string
}

// TopicConfigs returns all configs of a topic, sorted by name. It returns nil if the caller may not describe them,
// which is possible for a caller that has just changed them.
func (a *Topics) TopicConfigs(ctx context.Context, t *fsm.Topic) (configs []TopicConfig) {
	if !a.auth.Allows(ctx, access.DescribeConfigs, access.Topic(t.Name)) {
		return nil
	}
	for _, key := range t.ConfigKeys() {
		c := TopicConfig{Name: key, Default: a.DefaultTopicConfig(key), Note: a.TopicConfigNote(t, key)}
		if c.Note != "" {
			c.Applied = c.Default
		}
		if implied, ok := t.ImpliedConfig(key); ok {
			c.Default = implied
		}
		if c.Value, c.Explicit = t.Config[key]; !c.Explicit {
			c.Value = c.Default
		}
		configs = append(configs, c)
	}
	return configs
}

// TopicConfigNote says which value applies instead of the one that a topic sets, and why. It returns "" if that value
// applies.
func (a *Topics) TopicConfigNote(t *fsm.Topic, key string) string {
	return fsm.ConfigNote(t.Config, key, a.broker.NodeLimits().RecordBytes)
}

// DefaultTopicConfig returns the value of a config for topics that do not set it.
func (a *Topics) DefaultTopicConfig(key string) string {
	if key == fsm.ConfigMaxMessageBytes {
		return strconv.Itoa(a.broker.NodeLimits().RecordBytes)
	}
	return fsm.ConfigDefault(key)
}
