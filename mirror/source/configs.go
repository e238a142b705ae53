package source

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// topicsPerConfigRequest keeps a response at about a megabyte.
const topicsPerConfigRequest = 500

// TopicConfig holds the configs of a topic, or the reason why they are unknown.
type TopicConfig struct {
	// Values holds the effective values, except those that are null or sensitive.
	Values map[string]string
	// Explicit holds the keys that are set on the topic itself.
	Explicit map[string]bool
	Err      error
}

// Configs returns an entry for each topic.
func (c *Client) Configs(ctx context.Context, topics ...string) (map[string]TopicConfig, error) {
	configs := make(map[string]TopicConfig, len(topics))
	missing := TopicConfig{Err: Errorf("the source did not report the topic's configs")}
	for chunk := range slices.Chunk(topics, topicsPerConfigRequest) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range chunk {
			configs[name] = missing
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
		}
		res, err := req.RequestWith(ctx, c)
		if err != nil {
			return nil, err
		}
		for i, r := range res.Resources {
			if _, requested := configs[r.ResourceName]; requested {
				configs[r.ResourceName] = newTopicConfig(&res.Resources[i])
			}
		}
	}
	if _, err := c.ClusterID(ctx); err != nil {
		return nil, err
	}
	return configs, nil
}

func newTopicConfig(r *kmsg.DescribeConfigsResponseResource) TopicConfig {
	if r.ErrorCode != 0 {
		return TopicConfig{Err: CodeError(r.ErrorCode, fmt.Sprintf("describe the configs of topic %.255q", r.ResourceName))}
	}
	t := TopicConfig{Values: make(map[string]string, len(r.Configs)), Explicit: make(map[string]bool)}
	for _, config := range r.Configs {
		if config.Value == nil || config.IsSensitive {
			continue
		}
		t.Values[config.Name] = *config.Value
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			t.Explicit[config.Name] = true
		}
	}
	return t
}
