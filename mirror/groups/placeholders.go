package groups

import (
	"context"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
)

// A consumer without an offset, or with one below the log start offset, skips to the end by default. Such a group gets a
// placeholder at the start of the copy. That can only repeat records, so it need not wait for any output.

// Claim stores the placeholders of a mirror that selects groups by topic, without waiting for its next round. Until a
// group has its first copy, its coordinator cannot know that it must wait for the source.
func Claim(ctx context.Context, cfg Config, m *fsm.Mirror) error {
	if err := cfg.Metadata.Barrier(ctx); err != nil {
		return err
	}
	view := cfg.Metadata.View()
	if !view.SelectsGroupsByTopic(m) || m.Paused || m.Finished {
		return nil
	}
	client, err := cfg.Pool.Get(m)
	if err != nil {
		return err
	}
	r, err := startRound(ctx, view, cfg.Router, m)
	if err != nil {
		return err
	}
	if err := r.readSource(ctx, view, client, m); err != nil {
		return err
	}
	maps.DeleteFunc(r.groups, func(name string, _ *sourceGroup) bool { return r.here(name).IsCopy() })
	return r.place(ctx, cfg, m, nil)
}

// place stores the placeholders that the groups of the round need. waiting is the round that is stored next, or nil.
func (r *round) place(ctx context.Context, cfg Config, m *fsm.Mirror, waiting *round) error {
	tm := newTopicMap(cfg.Metadata.View(), m, r.topics)
	_, err := r.write(ctx, cfg, m, tm, waiting, func(name string, g *sourceGroup) change {
		if g.groupType == typeShare {
			return change{starts: tm.sharePlaceholders(name, g)}
		}
		here := r.here(name)
		byID, placed := offsetsByID(here.Offsets), []uint64(nil)
		for tp, o := range g.offsets {
			start, ok := tm.placeholder(tp, o.Offset)
			if old, has := byID[start.PartitionID]; ok && (!has || old.Offset < start.Offset) {
				byID[start.PartitionID], placed = start, append(placed, start.PartitionID)
			}
		}
		if len(placed) == 0 {
			return change{}
		}
		if waiting != nil && waiting.groups[name] != nil {
			waiting.groups[name].placed = append(waiting.groups[name].placed, placed...)
		}
		return withPlaceholders(m, here, byID)
	})
	return err
}

// withPlaceholders returns the change that gives a group offsets of which some are placeholders.
func withPlaceholders(m *fsm.Mirror, here *group.Mirrored, byID map[uint64]group.Offset) change {
	state := group.MirrorState{MirrorID: m.ID, Version: here.Version + 1, SourceSum: group.SourcePending}
	return change{next: &group.Copy{MirrorState: state, Offsets: sortedOffsets(byID)}}
}

func offsetsByID(offsets []group.Offset) map[uint64]group.Offset {
	byID := make(map[uint64]group.Offset, len(offsets))
	for _, o := range offsets {
		byID[o.PartitionID] = o
	}
	return byID
}

// placeholder returns the safe offset for a group that has the given one at the source.
func (tm topicMap) placeholder(tp source.TopicPartition, offset int64) (group.Offset, bool) {
	id, end, ok := tm.partition(tp)
	if !ok {
		return group.Offset{}, false
	}
	p, _ := tm.view.Partition(id)
	return group.Offset{PartitionID: id, Offset: min(offset, p.LogStart, end), Kafka: true, LeaderEpoch: -1}, true
}

// sharePlaceholders omits a copy that has not started yet. Its log start offset may still rise to the source's, and the
// queue would count the offsets in between as dropped.
func (tm topicMap) sharePlaceholders(name string, g *sourceGroup) (starts []*metav1.ShareOffset) {
	for tp, o := range g.offsets {
		id, end, _ := tm.partition(tp)
		start, _ := tm.view.ShareStart(name, id)
		if _, copied := start.SourceOffset(); end > 0 && !copied && !tm.promoted(tp.Topic) {
			safe, _ := tm.placeholder(tp, o.Offset)
			starts = append(starts, &metav1.ShareOffset{PartitionId: id, Offset: safe.Offset})
		}
	}
	return starts
}

// keepsPlaceholders reports whether a group has got a placeholder for a partition in which the round has no offset.
func (tm topicMap) keepsPlaceholders(g *sourceGroup) bool {
	return slices.ContainsFunc(g.placed, func(id uint64) bool {
		topic, number, exists := tm.view.PartitionName(id)
		_, read := g.offsets[source.TopicPartition{Topic: topic, Partition: number}]
		return exists && !read
	})
}

// pending reports whether a group has an offset at the source for which it has none here, or only a placeholder.
func (tm topicMap) pending(g *sourceGroup, here *group.Mirrored) bool {
	stored := offsetsByID(here.Offsets)
	for tp, o := range g.offsets {
		id, _, exists := tm.partition(tp)
		_, has := stored[id]
		if exists && g.groupType == typeShare {
			// The metadata does not mark a placeholder, so a queue has one if only its original has settled any record.
			start, _ := tm.view.ShareStart(here.Name, id)
			reported, copied := start.SourceOffset()
			p, _ := tm.view.Partition(id)
			settledHere, settledThere := reported > p.LogStart || start.EncodedSettled() != "", o.Offset > reported || len(g.settled[tp]) > 0
			has = tm.promoted(tp.Topic) || copied && (settledHere || !settledThere)
		}
		if !has && (exists || tm.growing(tp.Topic)) {
			return true
		}
	}
	return here.Pending()
}
