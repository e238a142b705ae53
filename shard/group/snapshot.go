package group

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/hosted"
)

// Items implements hosted.Machine. The groups are sorted by name. A group that never had members needs no item of its
// own if the commit times of its offsets already record when it was last used.
func (r *Registry) Items(p *hosted.Part) (items []*metav1.ShardSnapshotItem) {
	part := r.part(p)
	for _, name := range part.Names() {
		g := part.groups[name]
		if g.hadMembers() || g.kafkaExpiry || g.mirror.MirrorID != "" || g.changedMs > g.lastCommitMs() {
			items = append(items, memberItems(name, g)...)
		}
		items = append(items, offsetItems(name, g, false)...)
	}
	for _, commit := range part.Pending() {
		items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_PendingCommit{PendingCommit: commit.Proto()}})
	}
	return append(items, part.savedItems()...)
}

// OffsetItems returns the committed offsets of all groups. It omits the saved offsets and the members, but records
// whether each group has had members, and its mirror state.
func (r *Registry) OffsetItems() []*metav1.ShardSnapshotItem {
	var items []*metav1.ShardSnapshotItem
	for _, name := range r.Names() {
		offsets := offsetItems(name, r.groups[name], r.HadMembers(name))
		if len(offsets) > 0 {
			offsets[0].GetGroupOffset().Mirror = r.MirrorState(name).proto()
		}
		items = append(items, offsets...)
	}
	return items
}

func offsetItems(name string, g *groupEntry, hadMembers bool) []*metav1.ShardSnapshotItem {
	var items []*metav1.ShardSnapshotItem
	for _, id := range slices.Sorted(maps.Keys(g.offsets)) {
		o := g.offsets[id]
		items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_GroupOffset{GroupOffset: &metav1.ShardGroupOffset{
			Group: name, PartitionId: id, Offset: o.offset, Metadata: o.metadata, TimeMs: o.timeMs,
			Kafka: o.kafka, LeaderEpoch: o.leaderEpoch, ExpiresMs: o.expiresMs, HadMembers: hadMembers,
		}}})
	}
	return items
}

// memberItems returns the snapshot items of a group, except its offsets. Each topic and member is a separate item, so
// that items stay small.
func memberItems(name string, g *groupEntry) []*metav1.ShardSnapshotItem {
	state := g.state()
	header := stateToProto(name, g.changedMs, &state)
	header.KafkaRules, header.EmptiedMs, header.Mirror = g.kafkaExpiry, g.emptiedMs, g.mirror.proto()
	header.ResetMs, header.Conversions = g.resetMs, g.conversions
	topics, members := header.GetTopics(), header.GetMembers()
	header.Topics, header.Members = nil, nil
	items := []*metav1.ShardSnapshotItem{{Item: &metav1.ShardSnapshotItem_Group{Group: header}}}
	for _, t := range topics {
		items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_GroupTopic{GroupTopic: t}})
	}
	for _, m := range members {
		items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_GroupMember{GroupMember: m}})
	}
	return items
}

// lastCommitMs returns the commit time of the newest stored offset.
func (g *groupEntry) lastCommitMs() int64 {
	var last int64
	for _, o := range g.offsets {
		last = max(last, o.timeMs)
	}
	return last
}

// Restore implements hosted.Machine. Any item other than a topic or a member completes the preceding group.
func (r *Registry) Restore(item *metav1.ShardSnapshotItem) (ok bool, err error) {
	switch it := item.GetItem().(type) {
	case *metav1.ShardSnapshotItem_GroupTopic:
		if r.restoring == nil {
			return true, fmt.Errorf("topic %q appears before any group", it.GroupTopic.GetName())
		}
		r.restoring.Topics = append(r.restoring.Topics, it.GroupTopic)
		return true, nil
	case *metav1.ShardSnapshotItem_GroupMember:
		if r.restoring == nil {
			return true, fmt.Errorf("member %q appears before any group", it.GroupMember.GetSpec().GetMemberId())
		}
		r.restoring.Members = append(r.restoring.Members, it.GroupMember)
		return true, nil
	}
	if err := r.finishRestoring(); err != nil {
		return false, err
	}
	switch it := item.GetItem().(type) {
	case *metav1.ShardSnapshotItem_Group:
		return true, r.startRestoring(it.Group)
	case *metav1.ShardSnapshotItem_GroupOffset:
		r.restoreOffset(it.GroupOffset)
		return true, nil
	case *metav1.ShardSnapshotItem_PendingCommit:
		r.appendPending(PendingCommitFromProto(it.PendingCommit))
		return true, nil
	case *metav1.ShardSnapshotItem_SavedOffsets:
		return true, r.restoreSaved(it.SavedOffsets)
	default:
		return false, nil
	}
}

// startRestoring starts reading a group. The group's topics and members follow as separate items. Older snapshots store
// them inside the group's item instead.
func (r *Registry) startRestoring(item *metav1.ShardGroup) error {
	name := item.GetGroup()
	if name == "" {
		return errors.New("group name is empty")
	}
	if r.Has(name) {
		return fmt.Errorf("group %q already appeared earlier in the snapshot", name)
	}
	g := r.getOrCreate(name, item.GetChangedMs())
	g.kafkaExpiry, g.emptiedMs, g.mirror = item.GetKafkaRules(), item.GetEmptiedMs(), mirrorStateFromProto(item.GetMirror())
	g.resetMs, g.conversions = item.GetResetMs(), item.GetConversions()
	r.restoring = item
	return nil
}

func (r *Registry) finishRestoring() error {
	if r.restoring == nil {
		return nil
	}
	name := r.restoring.GetGroup()
	state := stateFromProto(r.restoring)
	members, err := Restore(state)
	if err != nil {
		return fmt.Errorf("group %q: %w", name, err)
	}
	r.restoring = nil
	g := r.groups[name]
	g.membership, g.classic = *members, state.Classic
	r.updateSize(Size{}, g)
	return nil
}

func (r *Registry) restoreOffset(o *metav1.ShardGroupOffset) {
	g := r.getOrCreate(o.GetGroup(), 0)
	if _, had := g.offsets[o.GetPartitionId()]; !had {
		r.offsets++
	}
	g.offsets[o.GetPartitionId()] = committedOffset{
		offset: o.GetOffset(), metadata: o.GetMetadata(), timeMs: o.GetTimeMs(),
		kafka: o.GetKafka(), leaderEpoch: o.GetLeaderEpoch(), expiresMs: o.GetExpiresMs(),
	}
	if o.GetMirror() != nil {
		g.mirror = mirrorStateFromProto(o.GetMirror())
	}
	if o.GetHadMembers() && !g.hadMembers() {
		g.classic = emptyGeneration()
	}
	g.changedMs = max(g.changedMs, o.GetTimeMs())
}
