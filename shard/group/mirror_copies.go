package group

import (
	"context"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// Mirrored is what a mirror needs to know about a group here. Only Name is set for a group that does not exist.
type Mirrored struct {
	Name string
	// Copy has offsets only if the group is a copy. They are sorted by partition id.
	Copy
	// InUse means that the group has members, or offsets that a mirror must not replace.
	InUse bool
	// Waiting says why a recent request could not take the group over.
	Waiting string
}

// Mirror returns the mirror that copies the group until its takeover, or nil if clients may use the group. A finished
// mirror is responsible only for the copies that it has made, so that new groups do not depend on the old cluster. A
// copy never passes to a mirror of another cluster, which could not tell whether its members have stopped. A mirror
// that selects groups by topic is responsible for a group from its first copy.
func (g *Mirrored) Mirror(view *fsm.View) *fsm.Mirror {
	if g.InUse {
		return nil
	}
	m, ok := view.GroupMirror(g.Name)
	own := mirrorWithID(view, g.MirrorID)
	if !ok || m.Finished || g.IsCopy() && own != nil && own.SourceClusterID != m.SourceClusterID {
		m = own
	}
	if m == nil || m.GroupsReleased || !view.MaySelectGroup(m, g.Name) || g.TakenOver && g.MirrorID == m.ID {
		return nil
	}
	return m
}

// MirrorFor is like Mirror, for a group that m has selected at its source. It also returns m if m may make its first
// copy of the group.
func (g *Mirrored) MirrorFor(view *fsm.View, m *fsm.Mirror) *fsm.Mirror {
	owner, own := g.Mirror(view), mirrorWithID(view, g.MirrorID)
	taken := g.InUse || owner != nil && !owner.Finished || g.TakenOver && g.MirrorID == m.ID ||
		g.IsCopy() && own != nil && own.SourceClusterID != m.SourceClusterID
	if taken || !view.SelectsGroupsByTopic(m) || m.Finished || m.GroupsReleased || m.Groups.Excludes(g.Name) {
		return owner
	}
	return m
}

func mirrorWithID(view *fsm.View, id string) *fsm.Mirror {
	for _, m := range view.Mirrors() {
		if m.ID == id {
			return m
		}
	}
	return nil
}

func (c *Coordinator) mirrored(name string) (g Mirrored, err error) {
	err = c.readGroup(name, func(r *Registry) {
		g.Name, g.MirrorState, g.InUse = name, r.MirrorState(name), r.inUse(name)
		if g.IsCopy() {
			g.Offsets = r.Offsets(name, nil)
		}
	})
	return g, err
}

// MirroredGroups returns the groups that a filter selects, including those that exist only as waiting consumers. It may
// omit groups that are moving.
func (c *Coordinator) MirroredGroups(ctx context.Context, filter fsm.NameFilter) (all []Mirrored, err error) {
	if err := slots.AwaitSettled(ctx, c.slotTable); err != nil {
		return nil, err
	}
	if err := c.log.Ready(); err != nil {
		return nil, err
	}
	waiting := c.takeovers.waiting()
	names := slices.Collect(maps.Keys(waiting))
	c.log.Read(func(r *Registry) { names = slices.AppendSeq(names, maps.Keys(r.groups)) })
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if !filter.Match(name) {
			continue
		}
		if g, err := c.mirrored(name); err == nil { // one group at a time, because Read blocks Apply
			g.Waiting = waiting[name].why
			all = append(all, g)
		}
	}
	return all, nil
}

// storeCopy stores the offsets that a mirror has sent, unless the mirror has since been paused or has lost the group.
func (c *Coordinator) storeCopy(ctx context.Context, name string, next *Copy) error {
	g, err := c.mirrored(name)
	if err != nil {
		return err
	}
	expected := func() bool {
		view := c.view()
		m := mirrorWithID(view, next.MirrorID)
		return m != nil && g.MirrorFor(view, m) == m && !m.Paused
	}
	// A consumer would not get the offset of a partition that this node does not know.
	unknown := func(o Offset) bool { _, ok := c.view().Partition(o.PartitionID); return !ok }
	if !expected() || slices.ContainsFunc(next.Offsets, unknown) {
		if err := c.barrier(ctx); err != nil {
			return err
		}
		if !expected() {
			return ErrCopyRejected
		}
	}
	return c.proposeCopy(ctx, name, next)
}

// proposeCopy needs no check of the feature level, because a mirror exists or has existed.
func (c *Coordinator) proposeCopy(ctx context.Context, name string, next *Copy) error {
	if err := c.checkNameBudget(name, next.Offsets); err != nil {
		return err
	}
	_, err := c.propose(ctx, Command{Group: name, Copy: next})
	return err
}

// keepCopy runs instead of the expiry of a copy, whose offsets may be unchanged for long although the group is active at
// the source. Once no mirror is responsible for the copy, keepCopy takes it over, which starts a full retention period.
func (c *Coordinator) keepCopy(ctx context.Context, name string) error {
	g, m, err := c.findMirror(ctx, name)
	if err != nil || m != nil || !g.IsCopy() {
		return err
	}
	g.TakenOver, g.SourceSum = true, SourceUnchecked
	return c.proposeCopy(ctx, name, &g.Copy)
}
