package classic

import (
	"context"
	"time"
)

// save persists a group's latest completed generation, unless it is already persisted.
func (c *Coordinator) save(ctx context.Context, name string, g *liveGroup) error {
	latest := func() *State {
		c.mu.Lock()
		defer c.mu.Unlock()
		return g.unsaved
	}
	if latest() == nil {
		return nil
	}
	unlock, err := g.lockSave(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	s := latest()
	if s == nil {
		return nil // a concurrent call has persisted it
	}
	stored := c.store.LoadClassic(name)
	if err := c.checkTenure(name, g.tenure); err != nil {
		return err
	}
	if len(s.Members) > 0 || stored != nil && len(stored.Members) > 0 {
		if err := c.store.SaveClassic(ctx, name, s, g.tenure); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if g.unsaved == s {
		g.unsaved = nil
	}
	return nil
}

// lockSave waits until no other generation of the group is being written, so that an older generation never overwrites
// a newer one.
func (g *liveGroup) lockSave(ctx context.Context) (unlock func(), err error) {
	select {
	case g.saveSem <- struct{}{}:
		return func() { <-g.saveSem }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// assign persists the group leader's assignment, and sends each member its own part of the assignment.
func (c *Coordinator) assign(ctx context.Context, name string, g *liveGroup, s *State, assignments map[string][]byte) {
	for i := range s.Members {
		s.Members[i].Assignment = assignments[s.Members[i].ID]
	}
	unlock, err := g.lockSave(ctx)
	if err == nil {
		defer unlock()
		err = c.saveAssigned(ctx, name, g, s)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !g.awaitsAssignment(s) {
		return // another rebalance has started and has already failed the waiting requests
	}
	g.assigning = false
	if err != nil {
		for _, m := range g.members {
			m.respondSync(SyncResult{Err: err})
		}
		g.prepare(time.Now(), g.find(g.Leader), "failed to store the leader's assignment: "+err.Error())
		return
	}
	g.phase = stable
	for _, m := range g.members {
		m.Assignment = assignments[m.ID]
		m.lastSeen = time.Now()
		m.respondSync(SyncResult{ProtocolType: g.ProtocolType, Protocol: g.Protocol, Assignment: m.Assignment})
	}
}

// saveAssigned persists a generation with its assignment, unless another rebalance has started.
func (c *Coordinator) saveAssigned(ctx context.Context, name string, g *liveGroup, s *State) error {
	if s.sizeBytes() > maxBytes {
		return ErrTooLarge
	}
	c.mu.Lock()
	current := g.awaitsAssignment(s)
	c.mu.Unlock()
	if !current {
		return nil
	}
	if err := c.checkTenure(name, g.tenure); err != nil {
		return err
	}
	if err := c.store.SaveClassic(ctx, name, s, g.tenure); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if g.unsaved != nil && g.unsaved.Generation < s.Generation {
		g.unsaved = nil
	}
	return nil
}
