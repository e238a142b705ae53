package offsetreset

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/client"
)

// TargetsOf returns the committed offsets of a group.
func TargetsOf(g client.Group) (targets []Target) {
	for _, p := range g.Partitions {
		if p.Committed != nil {
			targets = append(targets, Target{p.TopicPartition, p.Committed.Offset, fmt.Sprintf("group %q", g.Name)})
		}
	}
	return targets
}

// NewPlans returns the plans that move a group to the targets, sorted by topic. An offset that retention has passed
// becomes the log start offset. An offset beyond the end is an error, because it suggests that the targets are for
// another cluster or an earlier topic of that name.
func NewPlans(ctx context.Context, admin Admin, group string, targets []Target) (plans []*Plan, err error) {
	byTopic := make(map[string][]Target)
	for _, t := range targets {
		byTopic[t.Topic] = append(byTopic[t.Topic], t)
	}
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		offsets, err := resolve(ctx, admin, byTopic[topic])
		if err != nil {
			return nil, err
		}
		plan, err := planTo(ctx, admin, group, topic, offsets)
		if err != nil {
			return nil, err
		}
		plans = append(plans, plan)
	}
	return plans, nil
}

// resolve checks the targets of one topic against its log, and returns the offsets to commit by partition.
func resolve(ctx context.Context, admin Admin, targets []Target) (map[int32]int64, error) {
	topic := targets[0].Topic
	starts, err := admin.ListOffsets(ctx, topic, client.LogStart)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", targets[0].Origin, err)
	}
	ends, err := admin.ListOffsets(ctx, topic, client.LogEnd.With(client.ReadUncommitted))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", targets[0].Origin, err)
	}
	offsets := make(map[int32]int64, len(targets))
	for _, t := range targets {
		switch end, exists := ends[t.Partition]; {
		case !exists:
			return nil, fmt.Errorf("%s: topic %q has no partition %d; its last is %d", t.Origin, topic, t.Partition, len(ends)-1)
		case t.Offset > end:
			return nil, fmt.Errorf("%s: offset %d is beyond the end of partition %d of topic %q, which is %d",
				t.Origin, t.Offset, t.Partition, topic, end)
		}
		offsets[t.Partition] = max(t.Offset, starts[t.Partition])
	}
	return offsets, nil
}
