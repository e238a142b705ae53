package group

import (
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// A tool that resets offsets and a consumer that assigns partitions itself send the same commit. The coordinator treats
// a commit without membership as a reset if it changes an offset, and:
//
//   - the listener knows that it comes from a tool, unless that tool publishes progress (admin_runs.go);
//   - it replaces an offset that members have committed; or
//   - it moves an offset backward.
//
// Every other commit is progress, and is logged as it always was. See docs/internals/adr/0063-undo-for-offsets.md.

// ExternalCommit is a commit from a client that is not a member of the group.
type ExternalCommit struct {
	Offsets []Offset
	// Reset is set if the client is known to be a tool rather than a consumer.
	Reset bool
	// Revision is Command.Revision. Kafka clients cannot set it.
	Revision string
	// Kafka is set for a Kafka client. Its offsets must meet the requirements of CommitKafka.
	Kafka *classic.MemberRef
}

// SetUndoWindow sets how long replaced offsets are saved. Call it before the coordinator is used.
func (c *Coordinator) SetUndoWindow(d time.Duration) { c.undoWindow = d }

// savesOffsets reports whether a command that replaces offsets should save them.
func (c *Coordinator) savesOffsets() bool {
	return c.undoWindow > 0 && c.view().FeatureLevel() >= fsm.FeatureLevelUndelete
}

// newSave returns the Save for a command that is proposed now, or nil if offsets are not saved.
func (c *Coordinator) newSave() *Save {
	if !c.savesOffsets() {
		return nil
	}
	nowMs := clustertime.Now().UnixMilli()
	return &Save{TimeMs: nowMs, ExpiresMs: nowMs + c.undoWindow.Milliseconds()}
}

// CommitExternal atomically stores the offsets of a client that is not a member. If the commit is a reset, it returns
// the previous offset for each of its partitions, or -1 if there was none. It may do so even together with an error.
func (c *Coordinator) CommitExternal(ctx context.Context, name string, e ExternalCommit) (previous []Offset, err error) {
	if err := c.log.Ready(); err != nil {
		return nil, err
	}
	// Only the saved state keeps an inferred reset from recurring with every commit, so nothing is inferred without it.
	infer := c.savesOffsets()
	fromAdmin, continued := e.Reset && e.Kafka != nil, false
	c.log.Read(func(r *Registry) {
		continued = fromAdmin && c.adminRuns.continuedBy(r, name, e.Offsets)
		if e.Reset && !continued && r.changesOffsets(name, e.Offsets) || infer && r.looksLikeReset(name, e.Offsets) {
			for _, o := range e.Offsets {
				previous = append(previous, Offset{PartitionID: o.PartitionID, Offset: r.position(name, o.PartitionID)})
			}
		}
	})
	var save *Save
	if previous != nil {
		save = c.newSave()
	}
	if e.Kafka == nil {
		return previous, c.commitNative(ctx, Commit{Group: name, Offsets: e.Offsets, save: save, revision: e.Revision})
	}
	err = c.commitKafka(ctx, name, *e.Kafka, e.Offsets, save)
	if err == nil && fromAdmin && (continued || previous != nil) {
		c.adminRuns.record(name, e.Offsets, previous != nil)
	}
	return previous, err
}

// position returns a group's committed offset for a partition, or -1 if it has none.
func (r *Registry) position(name string, id uint64) int64 {
	if o, has := r.committed(name, id); has {
		return max(o.offset, -1)
	}
	return -1
}

func (r *Registry) changesOffsets(name string, offsets []Offset) bool {
	return slices.ContainsFunc(offsets, func(o Offset) bool { return r.position(name, o.PartitionID) != max(o.Offset, -1) })
}

// looksLikeReset reports whether a commit without membership is unlike the progress of a consumer.
func (r *Registry) looksLikeReset(name string, offsets []Offset) bool {
	g := r.groups[name]
	if g == nil || !g.empty() {
		return false
	}
	return slices.ContainsFunc(offsets, func(o Offset) bool {
		old, has := g.offsets[o.PartitionID]
		byMembers := g.hadMembers() && (g.resetMs == 0 || old.timeMs < g.resetMs)
		return has && (o.Offset < old.offset || o.Offset > old.offset && byMembers)
	})
}

// noteCommit maintains resetMs when offsets are stored.
func (g *groupEntry) noteCommit(timeMs int64, isReset bool) {
	switch {
	case !g.empty():
		g.resetMs = 0
	case isReset && g.resetMs == 0 && g.hadMembers():
		g.resetMs = timeMs
	}
}
