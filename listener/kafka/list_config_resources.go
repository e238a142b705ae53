package kafka

import (
	"context"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// listConfigResources handles ListConfigResources v0-v1 (KIP-1000, KIP-1142). Version 0 lists only client metrics
// subscriptions. A group is listed only if it has configs.
//
// Unlike Kafka, it omits the topics and groups that the caller may not describe.
func (c *requestContext) listConfigResources(ctx context.Context, r *kmsg.ListConfigResourcesRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrListConfigResourcesResponse()
	view, err := c.clusterView(ctx, access.DescribeConfigs)
	if res.ErrorCode, _ = c.clusterError(ctx, err); res.ErrorCode != 0 || r.Version == 0 {
		return res, nil
	}
	for _, kind := range r.ResourceTypes {
		if !slices.Contains(configResourceTypes, kmsg.ConfigResourceType(kind)) {
			res.ErrorCode = codeUnsupportedVersion
			return res, nil
		}
	}
	for _, kind := range configResourceTypes {
		if len(r.ResourceTypes) > 0 && !slices.Contains(r.ResourceTypes, int8(kind)) {
			continue
		}
		for _, name := range c.resourceNames(ctx, view, kind) {
			res.ConfigResources = append(res.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: int8(kind)})
		}
	}
	return res, nil
}

func (c *requestContext) resourceNames(ctx context.Context, view *fsm.View, kind kmsg.ConfigResourceType) (names []string) {
	addVisible := func(r access.Resource) {
		if c.auth.Allows(ctx, access.Describe, r) || c.auth.Allows(ctx, access.DescribeConfigs, r) {
			names = append(names, r.Name)
		}
	}
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		for t := range view.Topics() {
			addVisible(access.Topic(t.Name))
		}
	case kmsg.ConfigResourceTypeGroupConfig:
		for group := range view.GroupConfigs() {
			addVisible(access.Group(group))
		}
	case kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger:
		nodes := c.endpoints(view)
		for _, id := range sortedKeys(nodes) {
			names = append(names, strconv.Itoa(int(nodes[id].number)))
		}
	default:
	}
	return names
}
