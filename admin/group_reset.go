package admin

import (
	"context"

	"github.com/streamhouse/streamhouse/admin/offsetreset"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// OffsetReset describes where to move the committed offsets of a consumer group.
type OffsetReset struct {
	Group, Topic string
	// Partitions is empty to select all partitions.
	Partitions []int32
	// To is the new position, unless Offset is set. An offset that retention has passed becomes the log start offset.
	To     fetch.Position
	Offset *int64
}

// ResetPlan is a reset that has not been executed.
type ResetPlan struct {
	*offsetreset.Plan

	// Members is the number of members of the group. The offsets can be committed only while it is 0.
	Members int
}

// PlanReset returns the offsets that a reset would commit. It changes nothing. The group need not exist.
func (a *Groups) PlanReset(ctx context.Context, r OffsetReset) (*ResetPlan, error) {
	committed, err := a.broker.CommittedOffsets(ctx, r.Group, r.Topic, r.Partitions)
	if err != nil {
		return nil, err
	}
	targets, err := a.resetTargets(ctx, r)
	if err != nil {
		return nil, err
	}
	plan := &ResetPlan{Plan: offsetreset.Between(r.Group, r.Topic, byPartition(committed), targets)}
	if r.Offset != nil {
		if err := plan.CheckReaches(*r.Offset); err != nil {
			return nil, reason.New(reason.OffsetOutOfRange, "%s", err)
		}
	}
	if g, err := a.groupState(ctx, r.Group); err == nil {
		plan.Members = len(g.State.Members)
	} else if reason.Of(err).Reason != reason.GroupNotFound {
		return nil, err
	}
	return plan, nil
}

func (a *Groups) resetTargets(ctx context.Context, r OffsetReset) (map[int32]int64, error) {
	if r.Offset == nil {
		targets, err := a.broker.Reader().ListOffsets(ctx, r.Topic, r.Partitions, r.To)
		return byPartition(targets), err
	}
	ends, err := a.broker.Reader().ListOffsets(ctx, r.Topic, r.Partitions, fetch.Latest.With(fetch.ReadUncommitted))
	if err != nil {
		return nil, err
	}
	starts, err := a.broker.Reader().ListOffsets(ctx, r.Topic, r.Partitions, fetch.Earliest)
	if err != nil {
		return nil, err
	}
	targets, start := byPartition(ends), byPartition(starts)
	for number, end := range targets {
		targets[number] = min(max(*r.Offset, start[number]), end)
	}
	return targets, nil
}

func byPartition(offsets []fetch.PartitionOffset) map[int32]int64 {
	m := make(map[int32]int64, len(offsets))
	for _, o := range offsets {
		m[o.Partition] = o.Offset
	}
	return m
}
