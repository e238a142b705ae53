package group

import (
	"cmp"
	"maps"
	"slices"
)

// A command that carries a Save keeps the offsets that it replaces, so that an operator can undo it. The coordinator
// decides which commands do (reset.go), and Apply only follows. The saved offsets of a group outlive the group itself.
//
// Each change holds only the partitions that it named. The offsets before a change are therefore its own, plus those
// that later changes have saved for other partitions.

const (
	// maxSavedChanges limits the changes of one group. Beyond it, two changes are merged.
	maxSavedChanges = 8
	// maxSavedBytes limits the saved offsets of a shard. Beyond it, the groups that were changed longest ago lose theirs.
	// A reset or a deletion never fails because of this limit.
	maxSavedBytes = 64 << 20
	// savedChangeBytes and savedOffsetBytes estimate the memory of a change and of an offset, without their strings.
	savedChangeBytes, savedOffsetBytes = 256, 96
	// joinIntervalMs is the longest pause between two requests that count as one change.
	joinIntervalMs = 60_000
)

// Action is the kind of a Change. Its values are stored in snapshots.
type Action string

// The actions.
const (
	ActionReset         Action = "reset"
	ActionDeleteOffsets Action = "delete_offsets"
	ActionDeleteGroup   Action = "delete_group"
	ActionUndo          Action = "undo"
)

// Save makes a command save the offsets that it replaces. It requires fsm.FeatureLevelUndelete.
type Save struct{ TimeMs, ExpiresMs int64 }

// Change describes a change to a group's offsets that can be undone.
type Change struct {
	ID     uint32
	Action Action
	// TimeMs is the time of the change's last request. It strictly increases within a group, and ExpiresMs never
	// decreases.
	TimeMs, ExpiresMs int64
}

// savedChange is a Change with the state that preceded it.
type savedChange struct {
	Change

	hadMembers bool
	offsets    map[uint64]savedOffset
}

type savedOffset struct {
	Offset

	absent bool // the group had no offset for the partition
}

// changeList holds the saved changes of a group, oldest first.
type changeList []*savedChange

// at returns the changes that have not expired at a time.
func (l changeList) at(timeMs int64) changeList {
	for len(l) > 0 && l[0].ExpiresMs <= timeMs {
		l = l[1:]
	}
	return l
}

// latest returns nil if the list is empty.
func (l changeList) latest() *savedChange {
	if len(l) == 0 {
		return nil
	}
	return l[len(l)-1]
}

// before returns the state before the change with an id, or nil if the list has no such change.
func (l changeList) before(id uint32) *savedChange {
	i := slices.IndexFunc(l, func(c *savedChange) bool { return c.ID == id })
	if i < 0 {
		return nil
	}
	state := &savedChange{Change: l[i].Change, offsets: make(map[uint64]savedOffset)}
	for _, c := range slices.Backward(l[i:]) {
		maps.Copy(state.offsets, c.offsets)
		state.hadMembers = state.hadMembers || c.hadMembers
	}
	return state
}

// mergeClosest merges the change that follows its predecessor most closely into that predecessor. Repeated resets thus
// push out each other rather than the first of their burst. It never merges the newest change, which an undo selects by
// default.
func (l changeList) mergeClosest() changeList {
	closest := 1
	for i := 2; i < len(l)-1; i++ {
		if l[i].TimeMs-l[i-1].TimeMs < l[closest].TimeMs-l[closest-1].TimeMs {
			closest = i
		}
	}
	l[closest-1] = l[:closest+1].before(l[closest-1].ID)
	return slices.Delete(l, closest, closest+1)
}

// bytes returns the size that maxSavedBytes limits.
func (l changeList) bytes(name string) (total int) {
	for _, c := range l {
		total += (savedChangeBytes + len(name)) * ((len(c.offsets) + savedItemOffsets - 1) / savedItemOffsets)
		for _, o := range c.offsets {
			total += savedOffsetBytes + len(o.Metadata)
		}
	}
	return total
}

// continuedBy reports whether a request belongs to c, as when a tool resets one topic after another. c may be nil.
func (c *savedChange) continuedBy(action Action, timeMs int64, ids []uint64) bool {
	return c != nil && c.Action == action && (action == ActionReset || action == ActionDeleteOffsets) &&
		timeMs-c.TimeMs <= joinIntervalMs && !slices.ContainsFunc(ids, func(id uint64) bool { _, has := c.offsets[id]; return has })
}

// latestChange returns the change that an undo at a time would revert, or nil if there is none.
func (r *Registry) latestChange(name string, timeMs int64) *Change {
	if c := r.saved[name].at(timeMs).latest(); c != nil {
		return new(c.Change)
	}
	return nil
}

// editSaved replaces the changes of a group with the result of edit, which may modify them.
func (r *Registry) editSaved(name string, edit func(changeList) changeList) {
	r.savedBytes -= r.saved[name].bytes(name)
	changes := slices.DeleteFunc(slices.Clone(edit(r.saved[name])), func(c *savedChange) bool { return len(c.offsets) == 0 })
	r.savedBytes += changes.bytes(name)
	if r.saved[name] = changes; len(changes) == 0 {
		delete(r.saved, name)
	}
}

func (r *Registry) deleteSaved(name string) {
	r.editSaved(name, func(changeList) changeList { return nil })
}

// save keeps a group's offsets for some partitions, which the caller is about to change. It does nothing if s is nil.
func (r *Registry) save(name string, action Action, ids []uint64, s *Save) {
	if s == nil || len(ids) == 0 {
		return
	}
	r.editSaved(name, func(changes changeList) changeList {
		changes = changes.at(s.TimeMs)
		next := Change{ID: 1, Action: action, TimeMs: s.TimeMs, ExpiresMs: s.ExpiresMs}
		c := changes.latest()
		if c != nil {
			next.ID, next.TimeMs, next.ExpiresMs = c.ID+1, max(s.TimeMs, c.TimeMs+1), max(s.ExpiresMs, c.ExpiresMs)
		}
		if c.continuedBy(action, s.TimeMs, ids) {
			c.TimeMs, c.ExpiresMs = next.TimeMs, next.ExpiresMs
		} else {
			c = &savedChange{Change: next, hadMembers: r.HadMembers(name), offsets: make(map[uint64]savedOffset, len(ids))}
			changes = append(changes, c)
		}
		for _, id := range ids {
			o, has := r.committed(name, id)
			c.offsets[id] = savedOffset{o.export(id), !has}
		}
		if len(changes) > maxSavedChanges {
			changes = changes.mergeClosest()
		}
		return changes
	})
	r.evictSaved()
}

// saveExisting is like save, but omits the partitions without an offset. An empty ids selects all partitions.
func (r *Registry) saveExisting(name string, action Action, ids []uint64, s *Save) {
	if s != nil {
		r.save(name, action, partitionIDs(r.Offsets(name, ids)), s)
	}
}

func (r *Registry) committed(name string, id uint64) (o committedOffset, has bool) {
	if g := r.groups[name]; g != nil {
		o, has = g.offsets[id]
	}
	return o, has
}

func partitionIDs(offsets []Offset) []uint64 {
	ids := make([]uint64, len(offsets))
	for i, o := range offsets {
		ids[i] = o.PartitionID
	}
	return ids
}

// evictSaved enforces maxSavedBytes. It frees an eighth more than it must, so that it rarely has to sort the groups.
func (r *Registry) evictSaved() {
	if r.savedBytes <= maxSavedBytes {
		return
	}
	for _, name := range slices.SortedFunc(maps.Keys(r.saved), func(a, b string) int {
		return cmp.Or(cmp.Compare(r.saved[a].latest().TimeMs, r.saved[b].latest().TimeMs), cmp.Compare(a, b))
	}) {
		if r.savedBytes <= maxSavedBytes-maxSavedBytes/8 {
			return
		}
		r.deleteSaved(name)
	}
}

// ExpireSaved frees the saved offsets that have expired at a time. They cannot be restored even before it is called.
func (r *Registry) ExpireSaved(timeMs int64) {
	for name, changes := range r.saved {
		if changes[0].ExpiresMs <= timeMs {
			r.editSaved(name, func(l changeList) changeList { return l.at(timeMs) })
		}
	}
}

// dropSaved deletes the saved offsets of the partitions of deleted topics.
func (r *Registry) dropSaved(deleted map[uint64]bool) {
	for name := range r.saved {
		r.editSaved(name, func(changes changeList) changeList {
			for _, c := range changes {
				maps.DeleteFunc(c.offsets, func(id uint64, _ savedOffset) bool { return deleted[id] })
			}
			return changes
		})
	}
}

// SavedBytes returns the estimated size of the saved offsets of all groups.
func (r *Registry) SavedBytes() int { return r.savedBytes }
