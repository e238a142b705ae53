package broker

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/group"
)

// CommittedOffsets returns a group's committed offsets for the given partitions of a topic, or for all of its
// partitions if none are given.
func (b *Broker) CommittedOffsets(ctx context.Context, name, topic string, partitions []int32) ([]fetch.PartitionOffset, error) {
	if err := b.auth.Authorize(ctx, access.Describe, access.Group(name)); err != nil {
		return nil, err
	}
	if err := locate.CheckGroupName(name); err != nil {
		return nil, err
	}
	t, err := b.locator.FindTopic(ctx, access.Describe, topic)
	if err != nil {
		return nil, err
	}
	ids := make([]uint64, 0, len(partitions))
	for _, number := range partitions {
		ref, err := b.locator.Partition(ctx, t.Name, number)
		if err != nil {
			return nil, err
		}
		ids = append(ids, ref.Partition.ID)
	}
	offsets, err := b.fetchCommitted(ctx, name, ids, true)
	if err != nil {
		return nil, err
	}
	var out []fetch.PartitionOffset
	view := b.meta.View()
	for _, o := range offsets {
		if p, ok := view.Partition(o.PartitionID); ok && view.TopicOf(p).UUID == t.UUID {
			out = append(out, fetch.PartitionOffset{Partition: p.Number, PartitionID: p.ID, Offset: o.Offset, TimestampMs: -1, Metadata: o.Metadata})
		}
	}
	return out, nil
}

// FetchCommitted queries a group's coordinator for the offsets of the given partitions, or of all partitions if ids is
// empty. It never waits for the source of a mirrored group.
// It checks no permissions.
func (b *Broker) FetchCommitted(ctx context.Context, name string, ids []uint64) ([]group.Offset, error) {
	return b.fetchCommitted(ctx, name, ids, false)
}

func (b *Broker) fetchCommitted(ctx context.Context, name string, ids []uint64, resume bool) (offsets []group.Offset, err error) {
	number, err := b.locator.GroupShard(ctx, name)
	if err != nil {
		return nil, err
	}
	call := routing.Call{Shard: number, Locate: routing.GroupShard(name), Idempotent: true, Read: true, AttemptTimeout: appendAttemptTimeout}
	err = b.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
		offsets, err = t.Offsets(ctx, name, ids, resume)
		return err
	})
	return offsets, err
}
