package group

import (
	"errors"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// savedItemOffsets limits the saved offsets in one snapshot item.
const savedItemOffsets = 64

func (s *Save) proto() *metav1.GroupSave {
	if s == nil {
		return nil
	}
	return &metav1.GroupSave{TimeMs: s.TimeMs, ExpiresMs: s.ExpiresMs}
}

func saveFromProto(in *metav1.GroupSave) *Save {
	if in == nil {
		return nil
	}
	return &Save{TimeMs: in.GetTimeMs(), ExpiresMs: in.GetExpiresMs()}
}

// Proto converts the change to its form in snapshots and between nodes.
func (c Change) Proto() *metav1.GroupChange {
	return &metav1.GroupChange{Id: c.ID, Action: string(c.Action), TimeMs: c.TimeMs, ExpiresMs: c.ExpiresMs}
}

// ChangeFromProto is the inverse of Change.Proto.
func ChangeFromProto(in *metav1.GroupChange) Change {
	return Change{ID: in.GetId(), Action: Action(in.GetAction()), TimeMs: in.GetTimeMs(), ExpiresMs: in.GetExpiresMs()}
}

// Proto converts the plan to its form between nodes.
func (p UndoPlan) Proto() *metav1.GroupUndoPlan {
	out := &metav1.GroupUndoPlan{ChangeId: p.ChangeID, Members: int32(p.Members)}
	for _, c := range p.Changes {
		out.Changes = append(out.Changes, c.Proto())
	}
	for _, m := range p.Moves {
		out.Moves = append(out.Moves, &metav1.GroupUndoMove{PartitionId: m.PartitionID, From: m.From, To: m.To, Saved: m.Saved})
	}
	return out
}

// UndoPlanFromProto is the inverse of UndoPlan.Proto.
func UndoPlanFromProto(in *metav1.GroupUndoPlan) UndoPlan {
	p := UndoPlan{ChangeID: in.GetChangeId(), Members: int(in.GetMembers())}
	for _, c := range in.GetChanges() {
		p.Changes = append(p.Changes, ChangeFromProto(c))
	}
	for _, m := range in.GetMoves() {
		p.Moves = append(p.Moves, UndoMove{PartitionID: m.GetPartitionId(), From: m.GetFrom(), To: m.GetTo(), Saved: m.GetSaved()})
	}
	return p
}

// savedItems returns the snapshot items of the saved offsets, sorted by group and then oldest first.
func (r *Registry) savedItems() (items []*metav1.ShardSnapshotItem) {
	for _, name := range slices.Sorted(maps.Keys(r.saved)) {
		for _, c := range r.saved[name] {
			for ids := range slices.Chunk(slices.Sorted(maps.Keys(c.offsets)), savedItemOffsets) {
				item := &metav1.ShardSavedOffsets{Group: name, Change: c.Proto(), HadMembers: c.hadMembers}
				for _, id := range ids {
					o := c.offsets[id]
					item.Offsets = append(item.Offsets, &metav1.SavedOffset{
						PartitionId: id, Absent: o.absent, Offset: o.Offset.Offset, Metadata: o.Metadata,
						Kafka: o.Kafka, LeaderEpoch: o.LeaderEpoch, ExpiresMs: o.ExpiresMs,
					})
				}
				items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_SavedOffsets{SavedOffsets: item}})
			}
		}
	}
	return items
}

func (r *Registry) restoreSaved(item *metav1.ShardSavedOffsets) error {
	name := item.GetGroup()
	if name == "" || len(item.GetOffsets()) == 0 {
		return errors.New("an item of saved offsets has no group name or no offsets")
	}
	c := &savedChange{Change: ChangeFromProto(item.GetChange()), hadMembers: item.GetHadMembers(), offsets: make(map[uint64]savedOffset)}
	for _, o := range item.GetOffsets() {
		c.offsets[o.GetPartitionId()] = savedOffset{Offset{
			PartitionID: o.GetPartitionId(), Offset: o.GetOffset(), Metadata: o.GetMetadata(),
			Kafka: o.GetKafka(), LeaderEpoch: o.GetLeaderEpoch(), ExpiresMs: o.GetExpiresMs(),
		}, o.GetAbsent()}
	}
	r.savedBytes += changeList{c}.bytes(name)
	if latest := r.saved[name].latest(); latest != nil && latest.ID == c.ID {
		maps.Copy(latest.offsets, c.offsets)
	} else {
		r.saved[name] = append(r.saved[name], c)
	}
	return nil
}
