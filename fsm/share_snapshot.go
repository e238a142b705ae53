package fsm

import (
	"fmt"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// maxItemOffsets limits the start offsets in one item, so that it fits into maxItemBytes.
const maxItemOffsets = 10_000

func (sw *snapshotWriter) shareGroups(v *View) {
	write := func(item *metav1.ShareGroupItem) {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_ShareGroup{ShareGroup: item}})
	}
	for name, g := range v.shareGroups.All() {
		write(&metav1.ShareGroupItem{Group: name, ChangeId: g.changeID})
		for _, t := range v.ShareTopics(g) {
			for ids := range slices.Chunk(t.PartitionIDs, maxItemOffsets) {
				write(&metav1.ShareGroupItem{Group: name, TopicUuid: t.UUID[:], Generation: g.topics[t.UUID], Offsets: g.offsetsOf(ids)})
			}
		}
	}
}

func (g *ShareGroup) offsetsOf(partitionIDs []uint64) (offsets []*metav1.ShareOffset) {
	for _, id := range partitionIDs {
		if start, ok := g.starts.Get(id); ok {
			o := &metav1.ShareOffset{PartitionId: id, Offset: start.Offset, Generation: start.Generation}
			if start.copied {
				o.SourceOffset = &start.sourceOffset
			}
			offsets = append(offsets, o)
		}
	}
	return offsets
}

func (b *viewBuilder) shareGroup(item *metav1.ShareGroupItem) error {
	g, ok := b.shareGroups.Get(item.GetGroup())
	if !ok {
		g = newShareGroup(item.GetGroup())
		g.changeID = item.GetChangeId()
		b.shareGroups = b.shareGroups.Set(g.Name, g)
		return checkGroupName(g.Name).orNil()
	}
	issued := func(generation uint64) bool { return generation > 0 && generation <= b.v.shareGeneration }
	t, ok := b.topicsByUUID.Get(string(item.GetTopicUuid()))
	if !ok || !issued(item.GetGeneration()) {
		return fmt.Errorf("share group %q: unknown topic %x or generation %d", g.Name, item.GetTopicUuid(), item.GetGeneration())
	}
	g.topics[t.UUID] = item.GetGeneration()
	for _, o := range item.GetOffsets() {
		if p, ok := b.partitions.Get(o.GetPartitionId()); !ok || p.TopicUUID != t.UUID || o.GetOffset() < 0 || !issued(o.GetGeneration()) {
			return fmt.Errorf("share group %q: invalid start in topic %s: %v", g.Name, t.Name, o)
		}
		g.starts = g.starts.Set(o.GetPartitionId(), ShareStart{
			Generation: o.GetGeneration(), Offset: o.GetOffset(), sourceOffset: o.GetSourceOffset(), copied: o.SourceOffset != nil,
		})
	}
	return nil
}
