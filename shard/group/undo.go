package group

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// ErrStaleUndo means that an undo was planned before the group's latest change. Nothing has changed.
var ErrStaleUndo = reason.Sentinel(reason.StaleCommit, "the group's saved offsets have changed since the undo was planned; review it again")

// Undo is the command that restores the offsets from before a saved change. It must carry a Save, because an undo is a
// change too.
type Undo struct {
	ChangeID uint32
	// Revision is the result of UndoPlan.Revision.
	Revision int64
	// LogStarts holds the log start offsets, by partition id, that replace the saved offsets below them.
	LogStarts map[uint64]int64
}

// UndoPlan lists the offsets that an undo restores.
type UndoPlan struct {
	// ChangeID is the change that is undone, together with all later ones.
	ChangeID uint32
	// Changes lists all changes that can be undone, newest first.
	Changes []Change
	// Moves is sorted by partition id. It includes the partitions of topics in the trash.
	Moves []UndoMove
	// Members is the number of members of the group.
	Members int
}

// UndoMove is what an undo does in one partition. An offset of -1 stands for none.
type UndoMove struct {
	PartitionID uint64
	// To differs from Saved only if retention has passed the saved offset.
	From, To, Saved int64
}

// Revision returns a value that differs after every further saved change.
func (p UndoPlan) Revision() int64 {
	if len(p.Changes) == 0 {
		return 0
	}
	return p.Changes[0].TimeMs
}

// PlanUndo returns what Undo would do. changeID is 0 for the latest change. The group need not exist.
func (c *Coordinator) PlanUndo(name string, changeID uint32) (plan UndoPlan, err error) {
	if err := c.ready(name); err != nil {
		return plan, err
	}
	live, err := c.classic.Describe(name) // the members of a classic group are not in the log until their rebalance completes
	if err != nil {
		return plan, err
	}
	err = c.readGroup(name, func(r *Registry) { plan = r.planUndo(c.view(), name, changeID, clustertime.Now().UnixMilli()) })
	plan.Members = max(plan.Members, len(live.Members))
	switch {
	case err != nil || len(plan.Moves) > 0:
		return plan, err
	case len(plan.Changes) > 0:
		return plan, reason.New(reason.NothingToUndo, "group %.255q has no saved change %d; its latest is change %d",
			name, changeID, plan.Changes[0].ID)
	case c.undoWindow == 0:
		return plan, reason.New(reason.NothingToUndo, "group %.255q has no saved offsets, because --undelete-window is 0", name)
	default:
		return plan, reason.New(reason.NothingToUndo,
			"group %.255q has no saved offsets; they are kept for %s after a reset or a deletion (--undelete-window)",
			name, events.FormatDuration(c.undoWindow))
	}
}

// planUndo returns a plan without moves if the change is not saved.
func (r *Registry) planUndo(view *fsm.View, name string, changeID uint32, nowMs int64) (plan UndoPlan) {
	changes := r.saved[name].at(nowMs)
	for _, c := range slices.Backward(changes) {
		plan.Changes, plan.ChangeID = append(plan.Changes, c.Change), cmp.Or(plan.ChangeID, changeID, c.ID)
	}
	before := changes.before(plan.ChangeID)
	if before == nil {
		return plan
	}
	if g := r.groups[name]; g != nil {
		if plan.Members = len(g.membership.members); g.isClassic() {
			plan.Members = len(g.classic.Members)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(before.offsets)) {
		m := UndoMove{PartitionID: id, From: r.position(name, id), To: -1, Saved: -1}
		if o := before.offsets[id]; !o.absent && o.Offset.Offset >= 0 {
			m.Saved, m.To = o.Offset.Offset, o.Offset.Offset
			if p, ok := view.Partition(id); ok {
				m.To = max(m.Saved, p.LogStart)
			}
		}
		plan.Moves = append(plan.Moves, m)
	}
	return plan
}

// Undo atomically executes the plan with the given revision, and returns it. The group must have no members.
// groupRevision is Command.Revision.
func (c *Coordinator) Undo(ctx context.Context, name string, changeID uint32, revision int64, groupRevision string) (UndoPlan, error) {
	plan, err := c.PlanUndo(name, changeID)
	switch {
	case err != nil:
		return plan, err
	case plan.Members > 0:
		return plan, reason.New(reason.GroupNotEmpty, "group %.255q has members; stop its consumers before the undo", name)
	case plan.Revision() != revision:
		return plan, ErrStaleUndo
	}
	undo := &Undo{ChangeID: plan.ChangeID, Revision: revision, LogStarts: make(map[uint64]int64)}
	var restored []Offset
	for _, m := range plan.Moves {
		if m.To != m.Saved {
			undo.LogStarts[m.PartitionID] = m.To
		}
		if m.To >= 0 {
			restored = append(restored, Offset{PartitionID: m.PartitionID})
		}
	}
	if err := c.Admit(ctx, name); err != nil {
		return plan, err
	}
	if err := c.checkNameBudget(name, restored); err != nil {
		return plan, err
	}
	// Saved offsets prove the feature level, but this node's window may be shorter than that of the node that saved them.
	nowMs := clustertime.Now().UnixMilli()
	save := &Save{TimeMs: nowMs, ExpiresMs: nowMs + c.undoWindow.Milliseconds()}
	_, err = c.propose(ctx, Command{Group: name, Undo: undo, Save: save, Revision: groupRevision})
	return plan, err
}

func (r *Registry) undo(timeMs int64, name string, u *Undo, s *Save) error {
	changes := r.saved[name].at(s.TimeMs)
	before := changes.before(u.ChangeID)
	if before == nil || changes.latest().TimeMs != u.Revision {
		return ErrStaleUndo
	}
	ids := slices.Sorted(maps.Keys(before.offsets))
	commit := &Commit{Group: name, Kafka: true}
	var absent []uint64
	for _, id := range ids {
		o := before.offsets[id]
		if o.absent {
			absent = append(absent, id)
			continue
		}
		if start, passed := u.LogStarts[id]; passed {
			if o.Offset.Offset = start; o.Kafka {
				o.LeaderEpoch = -1
			}
		}
		if o.ExpiresMs <= s.TimeMs {
			o.ExpiresMs = 0 // the offset would otherwise expire again immediately
		}
		commit.Offsets, commit.Kafka = append(commit.Offsets, o.Offset), commit.Kafka && o.Kafka
	}
	g, added := r.groups[name], len(commit.Offsets)-len(r.Offsets(name, ids))
	switch {
	case g != nil && !g.empty():
		return ErrNotEmpty
	case added > 0 && r.offsets+added > maxOffsets:
		return ErrTooManyOffsets
	case added > 0 && g == nil && len(r.groups) >= maxGroups:
		return ErrTooManyGroups
	}
	r.save(name, ActionUndo, ids, s)
	if len(commit.Offsets) > 0 {
		r.store(timeMs, commit, r.pending[name])
		// The restored offsets count as the members' again, so that the next reset by any tool is recognized.
		g = r.groups[name]
		if g.resetMs = 0; before.hadMembers && !g.hadMembers() {
			g.classic = emptyGeneration()
		}
	}
	r.deleteOffsets(name, absent)
	r.discardPending(name, absent)
	return nil
}
