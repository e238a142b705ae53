package fsm

import (
	"fmt"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// maxItemNames limits the ACLs or topic names in one item, so that it fits into maxItemBytes even with the longest names.
const maxItemNames = 100

func (sw *snapshotWriter) mirrors(v *View) {
	write := func(item *metav1.MirrorItem) {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Mirror{Mirror: item}})
	}
	for _, mr := range v.mirrors {
		write(&metav1.MirrorItem{
			Name: mr.Name, Id: mr.ID, Spec: mr.Spec, SourceClusterId: mr.SourceClusterID, CreatedMs: mr.CreatedMs,
			Paused: mr.Paused, Recovered: mr.Recovered, Finished: mr.Finished, GroupsReleased: mr.GroupsReleased,
		})
		for acls := range slices.Chunk(mr.ACLs, maxItemNames) {
			write(&metav1.MirrorItem{Name: mr.Name, Acls: access.ACLsToProto(acls)})
		}
		for names := range slices.Chunk(mr.DeletedTopics, maxItemNames) {
			write(&metav1.MirrorItem{Name: mr.Name, DeletedTopics: names})
		}
	}
}

func (b *viewBuilder) mirror(item *metav1.MirrorItem) error {
	if mr, ok := b.v.Mirror(item.GetName()); ok {
		mr.ACLs = append(mr.ACLs, access.ACLsFromProto(item.GetAcls())...)
		mr.DeletedTopics = append(mr.DeletedTopics, item.GetDeletedTopics()...)
		return nil
	}
	if len(b.v.mirrors) >= MaxMirrors {
		return fmt.Errorf("mirror count exceeds the limit of %d", MaxMirrors)
	}
	mr, r := newMirror(item.GetName(), item.GetId(), item.GetSpec())
	if r != nil {
		return r
	}
	mr.SourceClusterID, mr.CreatedMs = item.GetSourceClusterId(), item.GetCreatedMs()
	mr.Paused, mr.Recovered, mr.Finished, mr.GroupsReleased = item.GetPaused(), item.GetRecovered(), item.GetFinished(), item.GetGroupsReleased()
	b.v.setMirror(mr)
	return nil
}

func (v *View) checkMirrors() error {
	for t := range v.Topics() {
		if t.Mirror == nil {
			continue
		}
		switch mr, ok := v.Mirror(t.Mirror.GetMirror()); {
		case !ok:
			return fmt.Errorf("topic %s: mirror %q does not exist", t.Name, t.Mirror.GetMirror())
		case t.Mirror.GetPhase() < PhaseCopying || t.Mirror.GetPhase() > PhasePromoted:
			return fmt.Errorf("topic %s: unknown mirror phase %d", t.Name, t.Mirror.GetPhase())
		case mr.Finished && t.Mirrored():
			return fmt.Errorf("topic %s: not promoted, although mirror %s is finished", t.Name, mr.Name)
		case t.Promoting() && !v.Copying(t):
			return fmt.Errorf("topic %s: promoting, although it is not being copied", t.Name)
		}
	}
	return nil
}
