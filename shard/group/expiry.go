package group

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// A committed offset expires when it is old enough and no longer valid, which means that it is below the log start
// offset. A group that pauses for a long time thus keeps its place for as long as the topic keeps the records. Only a
// commit's own retention time and a crowded shard (eviction.go) delete a valid offset. One of two rules decides when an
// offset is old enough.
//
// Under the group rule, all offsets expire together once the group has had neither members nor commits for the
// retention period. This rule applies to every offset of a group that gRPC clients use, and to offsets that were stored
// below fsm.FeatureLevelKafkaRules.
//
// Under Kafka's rule (KIP-211, KIP-496), each offset expires separately, and never while a member subscribes to its
// topic. If the commit specified a retention time, the offset expires when that time has passed. Otherwise it expires
// after the cluster's retention period, counted from the commit. If the group is empty, its last member must also have
// left at least that long ago. A commit's own retention time can also postpone expiry under the group rule.
//
// The coordinator selects the expired offsets using its clock and the cluster metadata, and writes their partition ids
// to the log. Apply therefore depends on neither the clock nor the metadata.

const (
	// maxExpiryInterval is the longest time between two checks for expired offsets.
	maxExpiryInterval = 2 * time.Second
	// idleCheckInterval is that time for a group that was already idle for the retention period at the last such check.
	// These groups can be many, and can stay for years.
	idleCheckInterval = time.Hour
	// emptyGroupRetention is how long a Kafka group without members and offsets is kept. It is Kafka's default cleanup
	// interval.
	emptyGroupRetention = 10 * time.Minute
)

// Expire is the command that deletes expired offsets. It has no effect if the group has changed since the offsets were
// selected.
type Expire struct {
	PartitionIDs []uint64
	// CommittedUntilMs is the newest commit time of the selected offsets. An offset that was committed after this time
	// is kept.
	CommittedUntilMs int64
	// Epoch and Generation identify the membership for which the offsets were selected.
	Epoch, Generation int32
	// UnchangedSinceMs has the same meaning as in Delete. It is set if an offset expires under the group rule.
	UnchangedSinceMs int64
}

// setKafkaExpiry switches a group between Kafka's rule and the group rule. emptiedMs is the latest time at which the
// group's last member may have left.
func (g *groupEntry) setKafkaExpiry(on bool, emptiedMs int64) {
	switch {
	case !on:
		g.emptiedMs = 0
	case !g.kafkaExpiry && g.hadMembers():
		g.emptiedMs = emptiedMs
	}
	g.kafkaExpiry = on
}

func (g *groupEntry) noteEmptied(timeMs int64) {
	if g.kafkaExpiry {
		g.emptiedMs = timeMs
	}
}

// acceptsKafkaExpiry reports whether a commit from a Kafka client puts the group under Kafka's rule. It returns false
// if the most recent members may have been gRPC clients, because the commit may come from a Kafka tool that resets
// their offsets.
func (g *groupEntry) acceptsKafkaExpiry() bool {
	return g.kafkaExpiry || g.classic != nil || g.membership.epoch == 0
}

// onlyKafka reports whether all members are Kafka clients.
func (g *Group) onlyKafka() bool {
	for _, m := range g.members {
		if !m.spec.Kafka {
			return false
		}
	}
	return true
}

func (g *groupEntry) generation() int32 {
	if g.classic == nil {
		return 0
	}
	return g.classic.Generation
}

func (r *Registry) expire(name string, e *Expire, save *Save) {
	g := r.groups[name]
	if g == nil || g.membership.epoch != e.Epoch || g.generation() != e.Generation || e.UnchangedSinceMs != 0 && g.changedMs > e.UnchangedSinceMs {
		return
	}
	var ids []uint64
	for _, id := range e.PartitionIDs {
		if g.offsets[id].timeMs <= e.CommittedUntilMs {
			ids = append(ids, id)
		}
	}
	if len(ids) > 0 {
		r.saveExisting(name, ActionDeleteOffsets, ids, save)
	}
	r.deleteOffsets(name, ids)
}

// byGroupRule reports whether an offset of the group expires under the group rule.
func (g *groupEntry) byGroupRule(o committedOffset) bool { return !g.kafkaExpiry || !o.kafka }

// idleSince reports whether the group has had neither members nor commits since a time.
func (g *groupEntry) idleSince(timeMs int64) bool { return g.empty() && g.changedMs <= timeMs }

// agedOffsets returns the partitions whose offsets are old enough to expire.
func (g *groupEntry) agedOffsets(view *fsm.View, nowMs int64, retention time.Duration) (aged map[uint64]bool) {
	beforeMs := nowMs - retention.Milliseconds()
	idle := g.idleSince(beforeMs)
	if !idle && !g.kafkaExpiry {
		return nil
	}
	var subscribes func(topic string) bool
	for id, o := range g.offsets {
		var due bool
		switch {
		case g.byGroupRule(o):
			due = idle && o.expiresMs <= nowMs
		case o.expiresMs != 0:
			due = o.expiresMs <= nowMs
		default:
			due = o.timeMs <= beforeMs && (!g.empty() || g.emptiedMs <= beforeMs)
		}
		if due && !g.empty() {
			if subscribes == nil {
				subscribes = new(g.state()).subscribes()
			}
			topic, _, known := view.PartitionName(id)
			due = known && !subscribes(topic)
		}
		if !due {
			continue
		}
		if aged == nil {
			aged = make(map[uint64]bool)
		}
		aged[id] = true
	}
	return aged
}

// spareValid removes the offsets from aged at which the group could still continue. Under the group rule, one such
// offset keeps all others.
func (g *groupEntry) spareValid(view *fsm.View, aged map[uint64]bool) {
	spareGroup := false
	for id := range aged {
		// This node may not have heard of the partition yet. The offsets of a deleted one are dropped in any case.
		o := g.offsets[id]
		if p, known := view.Partition(id); o.expiresMs == 0 && (!known || p.ReadOffset(o.offset) >= p.LogStart) {
			delete(aged, id)
			spareGroup = spareGroup || g.byGroupRule(o)
		}
	}
	if spareGroup {
		maps.DeleteFunc(aged, func(id uint64, _ bool) bool { return g.byGroupRule(g.offsets[id]) })
	}
}

// expiryCommand returns the command that deletes a group's expired offsets, or the group itself. With ageOnly, valid
// offsets expire too. ok is false if nothing has expired. The caller must set the command's Group.
func (g *groupEntry) expiryCommand(view *fsm.View, nowMs int64, retention time.Duration, ageOnly bool) (cmd Command, ok bool) {
	if len(g.offsets) == 0 {
		unused := g.idleSince(nowMs - min(retention, emptyGroupRetention).Milliseconds())
		return Command{Delete: &Delete{UnchangedSinceMs: g.changedMs}}, unused
	}
	expired := g.agedOffsets(view, nowMs, retention)
	if !ageOnly {
		g.spareValid(view, expired)
	}
	beforeMs := nowMs - retention.Milliseconds()
	if g.idleSince(beforeMs) && len(expired) == len(g.offsets) { // below fsm.FeatureLevelKafkaRules, offsets always expire together
		return Command{Delete: &Delete{UnchangedSinceMs: beforeMs}}, true
	}
	e := &Expire{Epoch: g.membership.epoch, Generation: g.generation()}
	for id := range expired {
		o := g.offsets[id]
		e.PartitionIDs, e.CommittedUntilMs = append(e.PartitionIDs, id), max(e.CommittedUntilMs, o.timeMs)
		if g.byGroupRule(o) {
			e.UnchangedSinceMs = beforeMs
		}
	}
	return Command{Expire: e}, len(e.PartitionIDs) > 0
}

// expirable returns the groups whose offsets may be deleted now, among those that selects accepts.
func (c *Coordinator) expirable(selects func(*groupEntry) bool) (names []string) {
	c.log.Read(func(r *Registry) {
		for name, g := range r.groups {
			if (g.kafkaExpiry || g.empty()) && selects(g) && len(r.pending[name]) == 0 && r.Slots.Check(name) == nil {
				names = append(names, name)
			}
		}
	})
	rebalancing := c.classic.Rebalancing() // skip these groups, because the subscriptions of their new members are not stored yet
	return slices.DeleteFunc(names, func(name string) bool { _, skip := rebalancing[name]; return skip })
}

// expireGroups deletes expired offsets and groups. It waits while the time is in doubt, because a clock that is ahead
// makes all of them look expired.
func (c *Coordinator) expireGroups(ctx context.Context, now time.Time) {
	if c.retention <= 0 || !clustertime.Trusted() || c.checkFeatureLevel() != nil || c.log.Ready() != nil {
		return
	}
	nowMs := now.UnixMilli()
	checksIdle := nowMs < c.idleCheckedMs || nowMs-c.idleCheckedMs >= min(c.retention, idleCheckInterval).Milliseconds()
	names := c.expirable(func(g *groupEntry) bool {
		return checksIdle || len(g.offsets) == 0 || g.mirror.IsCopy() || !g.idleSince(c.idleCheckedMs-c.retention.Milliseconds())
	})
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	var deletions errgroup.Group
	deletions.SetLimit(maxConcurrentRemovals)
	for _, name := range names {
		if ctx.Err() != nil {
			break
		}
		var cmd Command
		var due, isCopy bool
		c.log.Read(func(r *Registry) { // one group at a time, because Read blocks Apply
			if g := r.groups[name]; g != nil {
				isCopy = g.mirror.IsCopy() && len(g.offsets) > 0
				cmd, due = g.expiryCommand(c.view(), nowMs, c.retention, isCopy)
			}
		})
		if !due {
			continue
		}
		cmd.Group = name
		deletions.Go(func() error {
			var err error
			if isCopy {
				err = c.keepCopy(ctx, name)
			} else {
				_, err = c.propose(ctx, cmd)
			}
			c.logExpiryFailure(ctx, name, err)
			return err
		})
	}
	if err := deletions.Wait(); err == nil && checksIdle && ctx.Err() == nil {
		c.idleCheckedMs = nowMs
	}
	c.evictGroups(ctx, nowMs)
}

func (c *Coordinator) logExpiryFailure(ctx context.Context, name string, err error) {
	if err != nil && ctx.Err() == nil && !isMoved(err) {
		c.logger.Warn("failed to delete the expired offsets of a group; retrying", "group", name, "error", err)
	}
}
