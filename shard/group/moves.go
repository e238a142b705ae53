package group

import (
	"maps"
	"time"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// A group moves to another shard together with its slot. For the members, that is the same as a change of the shard's
// leader: the replicated state continues, and the sessions and any classic rebalance start over.

// part returns a registry that shares the groups of a part with r, or r itself if p is nil.
func (r *Registry) part(p *hosted.Part) *Registry {
	if p == nil {
		return r
	}
	part := NewRegistry()
	if p.HasSlots() {
		part.include(r, &p.Slots)
	}
	return part
}

// Adopt implements hosted.Machine. It omits the offsets of dropped partitions.
func (r *Registry) Adopt(source hosted.Machine, p *hosted.Part, dropped func(partitionID uint64) bool) {
	from := source.(*Registry)
	deleted := make(map[uint64]bool)
	for _, g := range from.groups {
		for id := range g.offsets {
			deleted[id] = dropped(id)
		}
	}
	for _, commit := range from.Pending() {
		for _, o := range commit.Offsets {
			deleted[o.PartitionID] = dropped(o.PartitionID)
		}
	}
	for _, changes := range from.saved {
		for _, c := range changes {
			for id := range c.offsets {
				deleted[id] = dropped(id)
			}
		}
	}
	from.Drop(deleted)
	r.Release(p)
	r.include(from, &p.Slots)
	r.evictSaved()
}

// include adds the groups that from has in some slots, without copying them.
func (r *Registry) include(from *Registry, set *slots.Set) {
	for name, g := range from.groups {
		if set.Has(name) {
			r.groups[name] = g
			r.offsets += len(g.offsets)
			r.updateSize(Size{}, g)
		}
	}
	for name, changes := range from.saved {
		if set.Has(name) {
			r.editSaved(name, func(changeList) changeList { return changes })
		}
	}
	for name, commits := range from.pending {
		for i := 0; i < len(commits) && set.Has(name); i++ {
			r.appendPending(commits[i])
		}
	}
}

// Release implements hosted.Machine.
func (r *Registry) Release(p *hosted.Part) {
	if !p.HasSlots() {
		return
	}
	for name, g := range r.groups {
		if p.Slots.Has(name) {
			r.offsets -= len(g.offsets)
			r.size = r.size.Sub(g.membership.Size())
			delete(r.groups, name)
		}
	}
	for name := range r.saved {
		if p.Slots.Has(name) {
			r.deleteSaved(name)
		}
	}
	for name, commits := range r.pending {
		if p.Slots.Has(name) {
			for i := range commits {
				r.pendingOffsets -= len(commits[i].Offsets)
			}
			delete(r.pending, name)
		}
	}
}

// readGroup calls f like Log.Read, unless the shard does not hold the group. The check uses the same state as f, so a
// group that has moved never looks empty.
func (c *Coordinator) readGroup(name string, f func(r *Registry)) (err error) {
	c.log.Read(func(r *Registry) {
		if err = r.Slots.Check(name); err == nil {
			f(r)
		}
	})
	return err
}

// ready returns nil if this replica coordinates a group, and the group's sessions date from after its last move.
func (c *Coordinator) ready(name string) error {
	if err := c.log.Ready(); err != nil {
		return err
	}
	custody := c.custody(name)
	if !c.tracker.Current(name, custody) {
		c.followMoves()
	}
	return custody.Check()
}

func isMoved(err error) bool { return err != nil && reason.Of(err).Reason == reason.Moved }

func (c *Coordinator) custody(name string) (custody slots.Custody) {
	c.log.Read(func(r *Registry) { custody = r.Slots.Of(name) })
	return custody
}

func (c *Coordinator) slotTable() (t slots.Table) {
	c.log.Read(func(r *Registry) { t = r.Slots.Table() })
	return t
}

// Moved implements hosted.Leader.
func (c *Coordinator) Moved(p *hosted.Part) {
	if p.HasSlots() {
		c.followMoves()
	}
}

// followMoves discards the in-memory state of the slots that have left or arrived, which fails their waiting requests,
// and starts sessions for the members that have arrived. Requests and the periodic check also call it.
func (c *Coordinator) followMoves() {
	c.tracker.Update(c.slotTable, func(changed *slots.Set) {
		c.sessions.resetSlots(changed, c.members(), time.Now().Add(inheritedGrace))
		c.history.forgetSlots(changed)
		c.classic.Refresh()
		c.shares.Reset(changed)
	})
}

// resetSlots is like reset, but affects only the members of some slots.
func (s *sessions) resetSlots(set *slots.Set, members []knownMember, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.all, func(key memberKey, _ *session) bool { return set.Has(key.group) })
	maps.DeleteFunc(s.directCommits, func(key memberKey, _ time.Time) bool { return set.Has(key.group) })
	for _, m := range members {
		if set.Has(m.key.group) {
			s.all[m.key] = &session{lastSeen: now}
		}
	}
}

func (h *rebalanceHistory) forgetSlots(set *slots.Set) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.groups, func(name string, _ []Rebalance) bool { return set.Has(name) })
}
