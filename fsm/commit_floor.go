package fsm

import (
	"cmp"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// An object that was ever marked for deletion must not enter the manifest, however late its commit arrives. The marker
// rejects such a commit until the janitor has deleted the object. The commit floor then takes the marker's place:
//
//   - A marker records the log index at which it was set. Removing it raises the floor to that index.
//   - A commit carries a checked index, up to which its writer knows that the object was never marked.
//   - A commit is rejected if its checked index is below the floor, because one of the removed markers may be its own.
//
// A floor on the times in object names would depend on clocks, and one node whose clock is ahead would lock out the rest.

func init() {
	declare((*mutation).forgetObjects, commandRules{})
}

// marker says when an object was marked for deletion.
type marker struct {
	timeMs int64
	// index is 0 if the object was marked below FeatureLevelFloors, or in an earlier recovery epoch.
	index uint64
}

func (m *mutation) newMarker(nowMs int64) marker {
	if m.featureLevel < FeatureLevelFloors {
		return marker{timeMs: nowMs}
	}
	return marker{timeMs: nowMs, index: m.index}
}

// forgetObjects removes deletion markers. Below FeatureLevelFloors all indexes are 0, so the floor stays at 0. The
// marker of a closed generation does not raise the floor either, because the generation already rejects a late commit.
func (m *mutation) forgetObjects(c *metav1.ForgetObjects) *Rejection {
	for _, name := range c.GetObjects() {
		d, ok := m.dropped.Get(name)
		if !ok {
			continue
		}
		if !m.generations.Closed(name) {
			m.commitFloor = max(m.commitFloor, cmp.Or(d.index, m.floorsSinceIndex))
		}
		m.dropped = m.dropped.Delete(name)
	}
	return nil
}

// checkNeverMarked rejects an object unless it provably was never marked for deletion. The manifest is also a proof, so
// a late retry of a successful commit still learns that it has succeeded.
func (v *View) checkNeverMarked(field, name string, checkedIndex uint64) *Rejection {
	switch {
	case v.ObjectDropped(name):
		return invalid(field, "object %s is marked for deletion", name)
	case checkedIndex < v.commitFloor && !v.ObjectListed(name):
		return invalid(field, "object %s may have been deleted: it was last checked at index %d, but the commit floor is %d",
			name, checkedIndex, v.commitFloor)
	}
	return nil
}

// RenewCheckedIndex returns the view's index if the view proves that an object has not been marked for deletion since
// checkedIndex. Otherwise it returns checkedIndex.
func (v *View) RenewCheckedIndex(name string, checkedIndex uint64) uint64 {
	if v.checkNeverMarked("object", name, checkedIndex) != nil {
		return checkedIndex
	}
	return max(checkedIndex, v.index)
}
