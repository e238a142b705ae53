package fsm

import (
	"fmt"
	"iter"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// maxItemOffsets limits the start offsets in one item, so that it fits into maxItemBytes.
const maxItemOffsets = 10_000

func (sw *snapshotWriter) shareGroups(v *View) {
	write := func(item *metav1.ShareGroupItem) {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_ShareGroup{ShareGroup: item}})
	}
	for name, g := range v.shareGroups.All() {
		write(&metav1.ShareGroupItem{Group: name, ChangeId: g.changeID, DeletedTopics: g.DeletedTopics})
		for _, t := range slices.AppendSeq(v.ShareTopics(g), v.TrashedShareTopics(g)) {
			generation := max(g.generation(t.key()), g.suspendedGeneration(t))
			for ids := range slices.Chunk(t.PartitionIDs, maxItemOffsets) {
				for offsets := range g.offsetsOf(ids) {
					write(&metav1.ShareGroupItem{Group: name, TopicUuid: t.UUID[:], Generation: generation, Offsets: offsets})
				}
			}
		}
	}
}

// offsetsOf yields at least one list, and starts another whenever the settled offsets have filled a part of an item.
func (g *ShareGroup) offsetsOf(partitionIDs []uint64) iter.Seq[[]*metav1.ShareOffset] {
	return func(yield func([]*metav1.ShareOffset) bool) {
		var offsets []*metav1.ShareOffset
		bytes := 0
		for _, id := range partitionIDs {
			start, ok := g.starts.Get(id)
			if !ok {
				continue
			}
			if bytes += len(start.settled); bytes > offsetset.MaxBytes {
				if !yield(offsets) {
					return
				}
				offsets, bytes = nil, len(start.settled)
			}
			offsets = append(offsets, start.proto(id))
		}
		yield(offsets)
	}
}

func (s *ShareStart) proto(partitionID uint64) *metav1.ShareOffset {
	o := &metav1.ShareOffset{
		PartitionId: partitionID, Offset: s.Offset, Generation: s.Generation, Settled: []byte(s.settled), CompactedEnd: s.CompactedEnd,
		Drops: s.Drops.Proto(), SourceChecksum: s.sourceChecksum, InheritedEnd: s.InheritedEnd,
	}
	if s.copied {
		o.SourceOffset = &s.sourceOffset
	}
	if s.Retains {
		o.RetainFrom = &s.RetainFrom
	}
	return o
}

func (b *viewBuilder) shareGroup(item *metav1.ShareGroupItem) error {
	g, ok := b.shareGroups.Get(item.GetGroup())
	if !ok {
		g = newShareGroup(item.GetGroup())
		g.changeID, g.DeletedTopics = item.GetChangeId(), item.GetDeletedTopics()
		b.shareGroups = b.shareGroups.Set(g.Name, g)
		return checkGroupName(g.Name).orNil()
	}
	issued := func(generation uint64) bool { return generation > 0 && generation <= b.v.shareGeneration }
	t, ok := b.topicsByUUID.Get(string(item.GetTopicUuid()))
	if !ok || !issued(item.GetGeneration()) {
		return fmt.Errorf("share group %q: unknown topic %x or generation %d", g.Name, item.GetTopicUuid(), item.GetGeneration())
	}
	key := t.key()
	if t.Trashed() {
		g.trashed = g.trashed.Set(string(key), item.GetGeneration())
	} else {
		g.addTopic(key, item.GetGeneration())
	}
	for _, o := range item.GetOffsets() {
		if p, ok := b.partitions.Get(o.GetPartitionId()); !ok || p.topic != key || o.GetOffset() < 0 || !issued(o.GetGeneration()) {
			return fmt.Errorf("share group %q: invalid start in topic %s: %v", g.Name, t.Name, o)
		}
		if _, err := offsetset.Decode(o.GetSettled()); err != nil {
			return fmt.Errorf("share group %q, topic %s: %w", g.Name, t.Name, err)
		}
		g.starts = g.starts.Set(o.GetPartitionId(), ShareStart{
			Generation: o.GetGeneration(), Offset: o.GetOffset(), settled: string(o.GetSettled()), RetainFrom: o.GetRetainFrom(),
			Retains: o.RetainFrom != nil, CompactedEnd: o.GetCompactedEnd(), InheritedEnd: o.GetInheritedEnd(), Drops: ShareDropsOf(o.GetDrops()),
			sourceOffset: o.GetSourceOffset(), sourceChecksum: o.GetSourceChecksum(), copied: o.SourceOffset != nil,
		})
	}
	return nil
}
