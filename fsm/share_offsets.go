package fsm

import (
	"hash/crc32"
	"math"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func init() {
	declare((*mutation).saveShareOffsets, commandRules{level: FeatureLevelQueues})
	declare((*mutation).copyShareOffsets, commandRules{level: FeatureLevelQueues, subject: queuesSubject})
}

// saveShareOffsets may lower an offset, because a redrive lowers the start offset of a share partition.
func (m *mutation) saveShareOffsets(c *metav1.SaveShareOffsets) *Rejection {
	known, ok := m.ShareGroup(c.GetGroup())
	if !ok {
		return nil
	}
	g := *known
	for _, o := range c.GetOffsets() {
		if start, ok := m.ShareStart(g.Name, o.GetPartitionId()); ok && start.Generation == o.GetGeneration() && o.GetOffset() >= 0 {
			start.setSettled(settledOf(o))
			start.RetainFrom, start.Retains, start.Drops = o.GetRetainFrom(), o.RetainFrom != nil, start.Drops.Max(ShareDropsOf(o.GetDrops()))
			g.starts = g.starts.Set(o.GetPartitionId(), start)
		}
	}
	m.shareGroups = m.shareGroups.Set(g.Name, &g)
	return nil
}

// NewShareCopies returns those offsets of a command that the mirror may copy and has not reported before. They are
// limited to the records that have been copied.
func (v *View) NewShareCopies(c *metav1.CopyShareOffsets) (offsets []*metav1.ShareOffset) {
	if mr, ok := v.Mirror(c.GetMirror()); !ok || mr.Paused || mr.GroupsReleased {
		return nil
	}
	for _, o := range c.GetOffsets() {
		p, r := v.partitionOf(o)
		if r != nil {
			continue
		}
		t := v.TopicOf(p)
		start, subscribed := v.ShareStart(c.GetGroup(), p.ID)
		// After a promotion, a queue that an operator has deleted here must not come back.
		if t.Mirror == nil || !subscribed && !t.Mirrored() {
			continue
		}
		copied := &metav1.ShareOffset{PartitionId: p.ID, Offset: min(o.GetOffset(), v.MirroredEnd(p))}
		if v.featureLevel >= FeatureLevelQueueAccounting {
			var capped ShareStart
			capped.setSettled(settledOf(o).Within(0, v.MirroredEnd(p)))
			copied.Offset, copied.Settled = capped.Offset, []byte(capped.settled)
		}
		if !start.copied || start.sourceOffset != copied.GetOffset() || start.sourceChecksum != crc32.ChecksumIEEE(copied.GetSettled()) {
			offsets = append(offsets, copied)
		}
	}
	return offsets
}

// copyShareOffsets restarts share partitions where the source's group stands. That never skips a record that the group
// has not settled, so a share group needs no takeover. It does repeat work, and therefore a share partition that has
// advanced here since the last copy is not moved back.
//
// The first copy does move it back, because a consumer that joined here before that copy may have started at the end. So does
// an offset that has fallen at the source, after a reset or a redrive. Progress here proves no worker, because a leader passes
// markers and gaps by itself.
func (m *mutation) copyShareOffsets(c *metav1.CopyShareOffsets) *Rejection {
	offsets := m.NewShareCopies(c)
	if len(offsets) == 0 {
		return nil
	}
	if _, exists := m.ShareGroup(c.GetGroup()); !exists && m.GroupConfig(c.GetGroup()) == nil {
		if r := m.alterGroupConfig(&metav1.AlterGroupConfig{Group: c.GetGroup(), SetConfig: c.GetConfig()}); r != nil {
			return r
		}
	}
	g, r := m.editShareGroup(c.GetGroup())
	if r == nil {
		r = m.subscribe(g, append(m.logStartsOfNewTopics(g, offsets), offsets...))
	}
	if r != nil {
		return r
	}
	for _, o := range offsets {
		p, _ := m.Partition(o.GetPartitionId())
		start, _ := g.Start(p)
		advanced := start.Offset > m.MirroredEnd(p) || start.copied && start.Offset > start.sourceOffset && o.GetOffset() > start.sourceOffset
		// The source knows nothing about the records that were written here after a promotion.
		ours, theirs := start.Settled(), settledOf(o)
		if start.copied && start.settled != "" {
			theirs = theirs.Union(ours.Within(m.MirroredEnd(p), math.MaxInt64))
		}
		if !slices.Equal(ours, theirs) && (o.GetOffset() >= start.Offset || !advanced) {
			start = m.inheritShare(start, p, theirs, p.CompactedEnd)
		}
		start.sourceOffset, start.sourceChecksum, start.copied = o.GetOffset(), crc32.ChecksumIEEE(o.GetSettled()), true
		g.starts = g.starts.Set(p.ID, start)
	}
	return nil
}

// logStartsOfNewTopics returns where the partitions start for which the source has no offset. From offset 0, the queue would
// report the records below the log start offset as lost.
func (v *View) logStartsOfNewTopics(g *ShareGroup, offsets []*metav1.ShareOffset) (starts []*metav1.ShareOffset) {
	seen := make(map[[16]byte]bool)
	for _, o := range offsets {
		named, _ := v.Partition(o.GetPartitionId())
		if t := v.TopicOf(named); !g.HasTopic(t.UUID) && !seen[t.UUID] {
			seen[t.UUID] = true
			for _, id := range t.PartitionIDs {
				p, _ := v.Partition(id)
				starts = append(starts, &metav1.ShareOffset{PartitionId: id, Offset: p.LogStart})
			}
		}
	}
	return starts
}
