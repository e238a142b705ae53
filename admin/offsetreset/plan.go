// Package offsetreset plans and executes a reset of a consumer group's committed offsets. The plan is a separate step so
// that a user can review it before anything changes.
package offsetreset

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/client"
)

// Admin is the part of client.Admin that a reset uses. Its methods block until the cluster responds or ctx is done.
type Admin interface {
	ListOffsets(ctx context.Context, topic string, at client.Position, partitions ...int32) (map[int32]int64, error)
	CommittedOffsets(ctx context.Context, group, topic string, partitions ...int32) (map[int32]client.Committed, error)
	ResetOffsets(ctx context.Context, group string, offsets map[client.TopicPartition]client.Committed) error
}

// Plan lists the new offsets of a consumer group for one topic.
type Plan struct {
	Group, Topic string
	// Moves is sorted by partition.
	Moves []Move
}

// Move is the change to the committed offset of one partition.
type Move struct {
	Partition int32
	// From is nil if the group has not committed an offset for the partition.
	From *int64
	To   int64
}

// NewPlan returns a plan that moves the group to the given position in every partition of a topic. A position outside
// the log is clamped to the nearer end.
func NewPlan(ctx context.Context, admin Admin, group, topic string, to client.Position) (*Plan, error) {
	targets, err := admin.ListOffsets(ctx, topic, to)
	if err != nil {
		return nil, err
	}
	return planTo(ctx, admin, group, topic, targets)
}

func planTo(ctx context.Context, admin Admin, group, topic string, targets map[int32]int64) (*Plan, error) {
	committed, err := admin.CommittedOffsets(ctx, group, topic)
	if err != nil {
		return nil, err
	}
	from := make(map[int32]int64, len(committed))
	for partition, c := range committed {
		from[partition] = c.Offset
	}
	return Between(group, topic, from, targets), nil
}

// Between returns a plan that moves the group from its committed offsets to the targets. Both are keyed by partition.
func Between(group, topic string, committed, targets map[int32]int64) *Plan {
	plan := &Plan{Group: group, Topic: topic}
	for _, partition := range slices.Sorted(maps.Keys(targets)) {
		move := Move{Partition: partition, To: targets[partition]}
		if offset, ok := committed[partition]; ok {
			move.From = &offset
		}
		plan.Moves = append(plan.Moves, move)
	}
	return plan
}

// Restrict limits the plan to one partition. If the plan has no such partition, Restrict returns false and leaves the
// plan unchanged.
func (p *Plan) Restrict(partition int32) bool {
	i := slices.IndexFunc(p.Moves, func(m Move) bool { return m.Partition == partition })
	if i < 0 {
		return false
	}
	p.Moves = p.Moves[i : i+1]
	return true
}

// CheckReaches returns an error if a plan for an offset stops at the end of a partition. Such an offset is more likely
// a mistake than a wish to skip the whole backlog.
func (p *Plan) CheckReaches(offset int64) error {
	for _, m := range p.Moves {
		if m.To < offset {
			return fmt.Errorf("offset %d is beyond the end of partition %d of topic %q, which is %d", offset, m.Partition, p.Topic, m.To)
		}
	}
	return nil
}

// ChangesOffsets reports whether any new offset differs from the committed one.
func (p *Plan) ChangesOffsets() bool {
	return slices.ContainsFunc(p.Moves, func(m Move) bool { return m.From == nil || *m.From != m.To })
}

// Execute atomically commits the new offsets of a group's plans. The cluster rejects them if the group has members.
func Execute(ctx context.Context, admin Admin, group string, plans []*Plan) error {
	offsets := make(map[client.TopicPartition]client.Committed)
	for _, p := range plans {
		for _, m := range p.Moves {
			offsets[client.TopicPartition{Topic: p.Topic, Partition: m.Partition}] = client.Committed{Offset: m.To}
		}
	}
	return admin.ResetOffsets(ctx, group, offsets)
}
