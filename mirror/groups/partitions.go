package groups

import (
	"context"
	"errors"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
)

// watchPartitions gives the copied groups of a topic a placeholder in each partition that the topic gains, until ctx is
// done. It cannot wait for a round, because the source may be lost before a group has committed in that partition.
func (c *Copier) watchPartitions(ctx context.Context) {
	done := c.cfg.Metadata.View()
	for {
		changed := c.cfg.Metadata.Watch()
		view := c.cfg.Metadata.View()
		if !view.SameTopics(done) && c.placeInAdded(ctx, done, view) != nil { // The rounds report such failures.
			if pause.For(ctx, time.Second) != nil {
				return
			}
			continue
		}
		done = view
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// placeInAdded stores placeholders in the partitions that were added between two views. It does not need the source.
func (c *Copier) placeInAdded(ctx context.Context, before, view *fsm.View) error {
	m, ok := c.current(view)
	if !ok || !view.CopiesGroups(m) || m.GroupsReleased {
		return nil
	}
	tm, added := newTopicMap(view, m, nil), make(map[string][]uint64)
	for t := range view.Topics() {
		if old, ok := before.TopicByUUID(t.UUID); ok && old.NumPartitions() < t.NumPartitions() && old.Mirrored() && tm.owns(t) {
			added[t.Name] = t.PartitionIDs[old.NumPartitions():]
		}
	}
	if len(added) == 0 {
		return nil
	}
	r, err := startRound(ctx, view, c.cfg.Router, m)
	if err != nil {
		return err
	}
	r.groups = make(map[string]*sourceGroup)
	for name := range r.local {
		r.groups[name] = &sourceGroup{offsets: make(map[source.TopicPartition]group.Offset)}
	}
	superseded, err := r.write(ctx, c.cfg, m, tm, nil, func(name string, _ *sourceGroup) change {
		here := r.here(name)
		byID := offsetsByID(here.Offsets)
		for _, o := range here.Offsets {
			topic, _, _ := view.PartitionName(o.PartitionID)
			for _, id := range added[topic] {
				if _, has := byID[id]; !has {
					byID[id] = group.Offset{PartitionID: id, Kafka: true, LeaderEpoch: -1}
				}
			}
		}
		if len(byID) == len(here.Offsets) {
			return change{}
		}
		return withPlaceholders(m, here, byID)
	})
	return errors.Join(err, superseded)
}

// awaitsCommit reports whether a stored offset is the placeholder of an added partition, in which a group that reads the
// topic has not committed at the source.
func (g *sourceGroup) awaitsCommit(view *fsm.View, id uint64, offset int64) bool {
	topic, number, ok := view.PartitionName(id)
	if !ok || offset != 0 {
		return false
	}
	for earlier := range number {
		if _, reads := g.offsets[source.TopicPartition{Topic: topic, Partition: earlier}]; reads {
			return true
		}
	}
	return false
}
