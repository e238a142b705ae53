package txn

import (
	"maps"
	"sync"
)

// Pin marks the transactional id that a client connection has used last. That id probably has a live producer, so it is
// evicted last. The zero value marks nothing. A Pin is not safe for concurrent use.
type Pin struct {
	pins *pins
	id   string
}

// Release removes the mark. Call it when the connection is closed.
func (p *Pin) Release() {
	if p.pins != nil {
		p.pins.add(p.id, -1)
	}
	*p = Pin{}
}

// pins counts the marks of each transactional id.
type pins struct {
	mu     sync.Mutex
	counts map[string]int
}

// move makes p mark an id. p may be nil.
func (ps *pins) move(p *Pin, id string) {
	if next := (Pin{ps, id}); p != nil && *p != next {
		p.Release()
		*p = next
		ps.add(id, 1)
	}
}

func (ps *pins) add(id string, n int) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.counts[id] += n; ps.counts[id] == 0 {
		delete(ps.counts, id)
	}
}

func (ps *pins) snapshot() map[string]int {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return maps.Clone(ps.counts)
}
