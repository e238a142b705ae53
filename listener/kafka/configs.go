package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// describeConfigs handles DescribeConfigs v0-v4 (KIP-133, KIP-226, KIP-569).
//
// Kafka describes a resource as often as the request lists it. This handler describes it once, so that a small request
// cannot produce a huge response. Clients look results up by resource, so each entry still gets its configs.
func (c *requestContext) describeConfigs(ctx context.Context, r *kmsg.DescribeConfigsRequest) (kmsg.Response, error) {
	r.Resources = mergeRepeatedResources(r.Resources)
	var refs []locate.TopicRef
	for i := range r.Resources {
		if r.Resources[i].ResourceType == kmsg.ConfigResourceTypeTopic {
			refs = append(refs, locate.TopicRef{Name: &r.Resources[i].ResourceName})
		}
	}
	topics := c.locator.FindTopics(ctx, access.DescribeConfigs, refs)
	res := kmsg.NewPtrDescribeConfigsResponse()
	for i := range r.Resources {
		requested := &r.Resources[i]
		if requested.ResourceType != kmsg.ConfigResourceTypeTopic {
			res.Resources = append(res.Resources, c.describeResourceConfigs(ctx, r, requested))
			continue
		}
		res.Resources, topics = append(res.Resources, c.describeTopicConfigs(ctx, r, requested, topics[0])), topics[1:]
	}
	return res, nil
}

// mergeRepeatedResources returns one entry per resource, in order of first appearance. A merged entry selects every
// config that any of the original entries selects. An empty list of names selects all configs.
func mergeRepeatedResources(resources []kmsg.DescribeConfigsRequestResource) []kmsg.DescribeConfigsRequestResource {
	type resourceKey struct {
		kind kmsg.ConfigResourceType
		name string
	}
	var merged []kmsg.DescribeConfigsRequestResource
	indexes := make(map[resourceKey]int)
	for _, r := range resources {
		key := resourceKey{r.ResourceType, r.ResourceName}
		switch i, seen := indexes[key]; {
		case !seen:
			indexes[key], merged = len(merged), append(merged, r)
		case len(merged[i].ConfigNames) == 0 || len(r.ConfigNames) == 0:
			merged[i].ConfigNames = nil
		default:
			merged[i].ConfigNames = append(merged[i].ConfigNames, r.ConfigNames...)
		}
	}
	return merged
}

// alterConfigs handles AlterConfigs v0-v2 (KIP-133), which replaces all configs of a resource.
//
// Deviations from Apache Kafka:
//   - A null value in a topic config is treated as unset.
//   - The deviations of incrementalAlterConfigs also apply.
func (c *requestContext) alterConfigs(ctx context.Context, r *kmsg.AlterConfigsRequest) (kmsg.Response, error) {
	ctx = auth.WithDryRun(ctx, r.ValidateOnly)
	changes := make([]*configChange, len(r.Resources))
	for i := range r.Resources {
		changes[i] = newReplaceChange(&r.Resources[i], r.ValidateOnly)
	}
	res := kmsg.NewPtrAlterConfigsResponse()
	for _, out := range c.changeConfigs(ctx, changes, r.ValidateOnly) {
		res.Resources = append(res.Resources, kmsg.AlterConfigsResponseResource(out))
	}
	return res, nil
}

// incrementalAlterConfigs handles IncrementalAlterConfigs v0-v1 (KIP-339).
//
// Deviations from Apache Kafka:
//   - A topic or a topic config may be listed twice. The entries apply in order.
//   - Broker configs and client metrics subscriptions cannot be set.
func (c *requestContext) incrementalAlterConfigs(ctx context.Context, r *kmsg.IncrementalAlterConfigsRequest) (kmsg.Response, error) {
	ctx = auth.WithDryRun(ctx, r.ValidateOnly)
	changes := make([]*configChange, len(r.Resources))
	for i, requested := range r.Resources {
		changes[i] = &configChange{kind: requested.ResourceType, name: requested.ResourceName, ops: requested.Configs, validateOnly: r.ValidateOnly}
	}
	res := kmsg.NewPtrIncrementalAlterConfigsResponse()
	res.Resources = c.changeConfigs(ctx, changes, r.ValidateOnly)
	return res, nil
}

// changeConfigs applies the changes of one request. All topic changes share a single metadata command.
func (c *requestContext) changeConfigs(ctx context.Context, changes []*configChange, validateOnly bool) []kmsg.IncrementalAlterConfigsResponseResource {
	var topicChanges []*configChange
	for _, change := range changes {
		if change.kind == kmsg.ConfigResourceTypeTopic {
			topicChanges = append(topicChanges, change)
		}
	}
	errs := c.alterTopicConfigs(ctx, topicChanges, validateOnly)
	all := make([]kmsg.IncrementalAlterConfigsResponseResource, len(changes))
	for i, change := range changes {
		out := &all[i]
		out.ResourceType, out.ResourceName = change.kind, change.name
		if change.kind == kmsg.ConfigResourceTypeTopic {
			out.ErrorCode, out.ErrorMessage = topicAdminCode(errs[change.name]), c.message(ctx, errs[change.name])
		} else {
			out.ErrorCode, out.ErrorMessage = c.alterResourceConfigs(ctx, change)
		}
	}
	return all
}
