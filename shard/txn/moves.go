package txn

import (
	"context"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// A transactional id moves to another shard together with the slot of its routing key. The destination treats it as a
// new leader treats the ids of its predecessor. The source may still finish deliveries, which is safe, because a marker
// can be repeated.

// SlotItems returns the part of Items that belongs to some slots.
func (r *Registry) SlotItems(set *slots.Set) []*metav1.ShardSnapshotItem {
	part := NewRegistry()
	part.Adopt(r, set)
	return part.Items()
}

// Adopt replaces the transactional ids of some slots with those in from. It ignores the limits, because the move is
// already decided. A shard that exceeds a limit rejects further growth.
func (r *Registry) Adopt(from *Registry, set *slots.Set) {
	r.Forget(set)
	r.fencedBelow = max(r.fencedBelow, from.fencedBelow)
	for id, s := range from.ids {
		if set.Has(RoutingKey(id)) {
			r.add(new(*s))
		}
	}
}

// Forget removes the transactional ids of slots that have moved to another shard.
func (r *Registry) Forget(set *slots.Set) {
	for id, s := range r.ids {
		if set.Has(RoutingKey(id)) {
			r.remove(s)
		}
	}
}

// holds reports whether the shard coordinates a transactional id.
func (r *Registry) holds(id string) bool { return r.Slots.Check(RoutingKey(id)) == nil }

func (c *Coordinator) slotTable() (t slots.Table) {
	c.log.Read(func(r *Registry) { t = r.Slots.Table() })
	return t
}

// noteArrivals records the arrival of the slots whose custody has changed. A slot whose move was canceled counts too,
// because the leader may have missed the steps in between.
func (c *Coordinator) noteArrivals(t *term) {
	t.tracker.Update(c.slotTable, func(changed *slots.Set) {
		now := time.Now()
		c.connections.arrive(changed, now)
		c.offsetConnections.arrive(changed, now)
	})
}

// follow makes sure that the term knows about the arrival that led to a custody. It fails unless the slot is held.
func (c *Coordinator) follow(t *term, key string, custody slots.Custody) error {
	if !t.tracker.Current(key, custody) {
		c.noteArrivals(t)
	}
	return custody.Check()
}

// FollowMoves resumes the deliveries of the transactional ids that have arrived, without waiting for the next tick.
func (c *Coordinator) FollowMoves() {
	t := c.term.Load()
	if t == nil {
		return
	}
	c.noteArrivals(t)
	for _, s := range c.active() {
		for i := range s.Undelivered {
			c.deliver(t, &s.Undelivered[i])
		}
	}
}

// AwaitSettled waits briefly until no slot is being handed over. Call it before List; see slots.AwaitSettled.
func (c *Coordinator) AwaitSettled(ctx context.Context) error {
	return slots.AwaitSettled(ctx, c.slotTable)
}
