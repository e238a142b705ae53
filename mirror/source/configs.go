package source

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// topicsPerConfigRequest keeps a response at about a megabyte.
const topicsPerConfigRequest = 500

// Config holds the configs of a topic or a group, or the reason why they are unknown.
type Config struct {
	// Values holds the effective values, except those that are null or sensitive.
	Values map[string]string
	// Explicit holds the keys that are set on a topic itself.
	Explicit map[string]bool
	Err      error
}

// Configs returns an entry for each topic.
func (c *Client) Configs(ctx context.Context, topics ...string) (map[string]Config, error) {
	return c.configs(ctx, kmsg.ConfigResourceTypeTopic, "topic", topics)
}

// GroupConfigs returns an entry for each group.
func (c *Client) GroupConfigs(ctx context.Context, groups ...string) (map[string]Config, error) {
	return c.configs(ctx, kmsg.ConfigResourceTypeGroupConfig, "group", groups)
}

func (c *Client) configs(ctx context.Context, resource kmsg.ConfigResourceType, noun string, names []string) (map[string]Config, error) {
	configs := make(map[string]Config, len(names))
	missing := Config{Err: Errorf("the source did not report the %s's configs", noun)}
	for chunk := range slices.Chunk(names, topicsPerConfigRequest) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range chunk {
			configs[name] = missing
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: resource, ResourceName: name})
		}
		res, err := req.RequestWith(ctx, c)
		if err != nil {
			return nil, err
		}
		for i, r := range res.Resources {
			if _, requested := configs[r.ResourceName]; requested {
				configs[r.ResourceName] = newConfig(noun, &res.Resources[i])
			}
		}
	}
	if _, err := c.ClusterID(ctx); err != nil {
		return nil, err
	}
	return configs, nil
}

func newConfig(noun string, r *kmsg.DescribeConfigsResponseResource) Config {
	if r.ErrorCode != 0 {
		return Config{Err: CodeError(r.ErrorCode, fmt.Sprintf("describe the configs of %s %.255q", noun, r.ResourceName))}
	}
	t := Config{Values: make(map[string]string, len(r.Configs)), Explicit: make(map[string]bool)}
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
