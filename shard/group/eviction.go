package group

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/units"
)

// Valid offsets never expire, so groups with generated names could fill a shard until it rejects new groups. Above half
// of a limit, age alone therefore decides, and the groups that were used longest ago lose their offsets first.

// excess is how far a shard is above half of each limit that unused groups count against.
type excess struct{ groups, offsets, longNameBytes int }

func (r *Registry) excess() excess {
	return excess{len(r.groups) - maxGroups/2, r.offsets - maxOffsets/2, r.longNameBytes() - maxLongNameBytes/2}
}

func (e excess) any() bool { return e.groups > 0 || e.offsets > 0 || e.longNameBytes > 0 }

// reduce subtracts what an expiry of a group frees, and reports whether that lowers an excess. If not, e is unchanged.
func (e *excess) reduce(name string, g *groupEntry, cmd Command) bool {
	freed := excess{groups: 1, offsets: len(g.offsets)}
	if cmd.Expire != nil {
		freed = excess{offsets: len(cmd.Expire.PartitionIDs)}
	}
	if len(name) > maxNameBytes {
		freed.longNameBytes = len(name) * (freed.groups + freed.offsets)
	}
	if !(excess{min(e.groups, freed.groups), min(e.offsets, freed.offsets), min(e.longNameBytes, freed.longNameBytes)}).any() {
		return false
	}
	*e = excess{e.groups - freed.groups, e.offsets - freed.offsets, e.longNameBytes - freed.longNameBytes}
	return true
}

// evictGroups deletes offsets that are old enough but still valid, until the shard has no excess.
func (c *Coordinator) evictGroups(ctx context.Context, nowMs int64) {
	var left excess
	c.log.Read(func(r *Registry) { left = r.excess() })
	if !left.any() {
		return
	}
	// A shard may stay crowded with groups that are too young, which every check must pass quickly.
	beforeMs := nowMs - c.retention.Milliseconds()
	candidates := c.expirable(func(g *groupEntry) bool { return !g.mirror.IsCopy() && (!g.empty() || g.idleSince(beforeMs)) })
	var deletions errgroup.Group
	deletions.SetLimit(maxConcurrentRemovals)
	for _, name := range c.oldestFirst(candidates) {
		if !left.any() || ctx.Err() != nil {
			break
		}
		var cmd Command
		var due bool
		c.log.Read(func(r *Registry) { // one group at a time, because Read blocks Apply
			if g := r.groups[name]; g != nil && len(g.offsets) > 0 {
				cmd, due = g.expiryCommand(c.view(), nowMs, c.retention, true)
				due = due && left.reduce(name, g, cmd)
			}
		})
		if due {
			cmd.Group = name
			deletions.Go(func() error { c.logExpiryFailure(ctx, name, c.evict(ctx, cmd)); return nil })
		}
	}
	_ = deletions.Wait() // the goroutines return no errors
}

// oldestFirst sorts groups by the time of their last use.
func (c *Coordinator) oldestFirst(names []string) []string {
	usedMs := make(map[string]int64, len(names))
	c.log.Read(func(r *Registry) {
		for _, name := range names {
			if g := r.groups[name]; g != nil {
				usedMs[name] = g.changedMs
			}
		}
	})
	slices.SortFunc(names, func(a, b string) int { return cmp.Compare(usedMs[a], usedMs[b]) })
	return names
}

// evict proposes an expiry so that it can be undone, and records an event.
func (c *Coordinator) evict(ctx context.Context, cmd Command) error {
	if c.view().FeatureLevel() >= fsm.FeatureLevelSafeDefaults {
		cmd.Save = c.newSave()
	}
	if _, err := c.propose(ctx, cmd); err != nil {
		return err
	}
	message := fmt.Sprintf("Group %s lost the offsets that it had not used for %s, because its shard is more than half full.",
		truncate(cmd.Group, maxNameBytes), units.FormatDuration(c.retention))
	if cmd.Save != nil {
		message += fmt.Sprintf(" For %s, streamhouse group undo restores them.", units.FormatDuration(c.undoWindow))
	}
	c.events.Record(events.Event{Kind: events.KindChange, Severity: events.Warning, Group: cmd.Group, Message: message})
	return nil
}
