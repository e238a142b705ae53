package mirror

import (
	"context"
	"maps"
	"slices"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// assumedRecordBytes stands in for the limit of a node that does not report one. It is the default of --max-record-bytes.
const assumedRecordBytes = 8 << 20

// noteLimits adds a notice to a plan for each config that is copied but cannot take effect here.
func (c *Controller) noteLimits(ctx context.Context, plan *topicPlan) {
	if len(plan.configs) == 0 {
		return
	}
	limit, remedy := c.lowestRecordLimit(ctx)
	for _, name := range slices.Sorted(maps.Keys(plan.configs)) {
		for _, key := range slices.Sorted(maps.Keys(plan.configs[name])) {
			switch note := fsm.ConfigNote(plan.configs[name], key, limit); {
			case note == "":
			case key == fsm.ConfigMaxMessageBytes:
				plan.notices.Degradedf(noticeConfig, name, "%s: %s Larger writes fail after the promotion; %s, or lower the config at the source", key, note, remedy)
			default:
				plan.notices.Degradedf(noticeConfig, name, "%s: %s Correct it at the source", key, note)
			}
		}
	}
}

// lowestRecordLimit returns the size of a record that every node accepts, and says how to raise it.
func (c *Controller) lowestRecordLimit(ctx context.Context) (lowest int, remedy string) {
	byNode := c.askNodes(ctx, &nodev1.GetMirrorErrorsRequest{})
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		limit, advice := int(byNode[node].GetMaxRecordBytes()), "raise the limit of node "+node
		if limit == 0 {
			limit, advice = assumedRecordBytes, "start or upgrade node "+node+", which has not reported its limit"
		}
		if lowest == 0 || limit < lowest {
			lowest, remedy = limit, advice
		}
	}
	return lowest, remedy
}
