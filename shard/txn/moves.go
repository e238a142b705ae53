package txn

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// A transactional id moves to another shard together with the slot of its routing key. The destination treats it as a
// new leader treats the ids of its predecessor. The source may still finish deliveries, which is safe, because a marker
// can be repeated.

// Adopt implements hosted.Machine.
func (r *Registry) Adopt(from hosted.Machine, p *hosted.Part, _ func(uint64) bool) {
	r.Release(p)
	r.include(from.(*Registry), p)
}

// include adds copies of the transactional ids that from has in a part. fencedBelow moves with every slot.
func (r *Registry) include(from *Registry, p *hosted.Part) {
	if !p.HasSlots() {
		return
	}
	r.fencedBelow = max(r.fencedBelow, from.fencedBelow)
	for id, s := range from.ids {
		if p.Slots.Has(RoutingKey(id)) {
			r.add(new(*s))
		}
	}
}

// Release implements hosted.Machine.
func (r *Registry) Release(p *hosted.Part) {
	if !p.HasSlots() {
		return
	}
	for id, s := range r.ids {
		if p.Slots.Has(RoutingKey(id)) {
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

// Moved implements hosted.Leader. It resumes the deliveries of the transactional ids that have arrived, without waiting
// for the next tick.
func (c *Coordinator) Moved(p *hosted.Part) {
	t := c.term.Load()
	if t == nil || !p.HasSlots() {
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
