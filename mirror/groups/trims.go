package groups

import (
	"context"
	"fmt"
	"maps"
	"math"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
)

// limitTrims raises the trim limits of the mirror's topics to the source's log start offsets, except where the copy of a
// group is behind the original and still needs the records. See fsm.View.TrimLimit.
//
// It reads the groups after the log start offsets. A copy that equals its original and is below a log start offset has thus
// lost those records at the source too, and an abandoned group does not keep them here. Only a topic's own mirror sets its
// limits, so it reads the groups of all mirrors of the source.
func (c *Copier) limitTrims(ctx context.Context, m *fsm.Mirror) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	view := c.cfg.Metadata.View()
	limits, err := c.dueTrims(ctx, view, m)
	if err != nil || len(limits) == 0 {
		return err
	}
	for _, other := range newTopicMap(view, m, nil).mirrors {
		if !view.CopiesGroups(other) || other.GroupsReleased {
			continue
		}
		if err := c.lowerForGroups(ctx, limits, m, other); err != nil {
			return fmt.Errorf("read the groups of mirror %s: %w", other.Name, err)
		}
	}
	var commands []*metav1.Command
	for t := range view.MirrorTopics(m.Name) {
		next := make(map[int32]int64)
		maps.Copy(next, t.Mirror.GetTrimLimits())
		for number, id := range t.PartitionIDs {
			if limits[id] > next[int32(number)] {
				next[int32(number)] = limits[id]
			}
		}
		if !maps.Equal(next, t.Mirror.GetTrimLimits()) {
			commands = append(commands, fsm.NewCommand(&metav1.ChangeMirror{
				Name: m.Name, Id: m.ID, TimeMs: clustertime.Now().UnixMilli(), Topics: [][]byte{t.UUID[:]},
				Change: &metav1.ChangeMirror_LimitTrims_{LimitTrims: &metav1.ChangeMirror_LimitTrims{Limits: next}},
			}))
		}
	}
	for cmd := range fsm.Batches(view.FeatureLevel(), commands) {
		if _, err := c.cfg.Propose(ctx, cmd); err != nil {
			return err
		}
	}
	return nil
}

// dueTrims returns the source's log start offsets that are above their trim limits, by partition id. It omits the
// partitions that are unavailable.
func (c *Copier) dueTrims(ctx context.Context, view *fsm.View, m *fsm.Mirror) (map[uint64]int64, error) {
	var partitions []source.TopicPartition
	for t := range view.MirrorTopics(m.Name) {
		if view.Copying(t) && view.FollowsSourceRetention(t) && view.TrimLimit(t, 0) < math.MaxInt64 {
			for number := range int32(t.NumPartitions()) {
				partitions = append(partitions, source.TopicPartition{Topic: t.Name, Partition: number})
			}
		}
	}
	if len(partitions) == 0 {
		return nil, nil
	}
	client, err := c.cfg.Pool.Get(m)
	if err != nil {
		return nil, err
	}
	starts, err := client.Offsets(ctx, source.LogStart, partitions)
	due := make(map[uint64]int64)
	for tp, start := range starts {
		if t, _ := view.Topic(tp.Topic); start.Err == nil && start.Offset > view.TrimLimit(t, tp.Partition) {
			due[t.PartitionIDs[tp.Partition]] = start.Offset
		}
	}
	return due, err
}

// lowerForGroups lowers the limits of mirror m to what the groups of another mirror need, which may be m itself.
func (c *Copier) lowerForGroups(ctx context.Context, limits map[uint64]int64, m, other *fsm.Mirror) error {
	r, err := startRound(ctx, c.cfg.Metadata.View(), c.cfg.Router, other)
	if err != nil {
		return err
	}
	login := other
	if other.Paused || other.Finished { // Its credentials may have been removed.
		login = m
	}
	client, err := c.cfg.Pool.Get(login)
	if err != nil {
		return err
	}
	if err := r.readSource(ctx, c.cfg.Metadata.View(), client, other); err != nil {
		return err
	}
	view := c.cfg.Metadata.View()
	for name, g := range r.groups {
		here := r.here(name)
		_, isQueue := view.ShareGroup(name)
		copied := here.MirrorFor(view, other) != nil && !isQueue
		if g.groupType == typeShare {
			copied = !other.Finished && shareObstacle(view, other, here) == ""
		}
		if copied {
			lowerForGroup(view, limits, g, here)
		}
	}
	return nil
}

func lowerForGroup(view *fsm.View, limits map[uint64]int64, g *sourceGroup, here *group.Mirrored) {
	stored := make(map[uint64]int64)
	for _, o := range here.Offsets {
		stored[o.PartitionID] = o.Offset
	}
	if queue, ok := view.ShareGroup(here.Name); ok {
		for _, t := range view.ShareTopics(queue) {
			for _, id := range t.PartitionIDs {
				start, _ := view.ShareStart(here.Name, id)
				stored[id] = start.Offset
			}
		}
	}
	lower := func(id uint64, offset int64) {
		if limit, due := limits[id]; due {
			limits[id] = min(limit, offset)
		}
	}
	for tp, o := range g.offsets {
		if id, ok := view.PartitionID(tp.Topic, tp.Partition); ok {
			if stored[id] < o.Offset {
				lower(id, stored[id])
			}
			delete(stored, id)
		}
	}
	// The source's offsets are unknown, or a round is going to delete these. A queue keeps its offsets permanently.
	if g.err != nil || g.groupType != typeShare {
		for id, offset := range stored {
			if !g.awaitsCommit(view, id, offset) { // The group may never read that partition.
				lower(id, offset)
			}
		}
	}
}
