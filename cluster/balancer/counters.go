package balancer

import (
	"maps"
	"sync"
	"sync/atomic"
)

const (
	// pageSize is the number of consecutive partition ids whose counters are allocated together.
	pageSize = 256
	// idleDrains is the number of drains without traffic after which a page is freed.
	idleDrains = 60
)

type counter struct{ in, out atomic.Int64 }

type page struct {
	counters [pageSize]counter
	idle     int // consecutive drains without traffic
}

// counters counts bytes by partition id. Counting takes no lock and allocates nothing, unless no partition of the page
// has had traffic recently. The zero value is ready to use.
type counters struct {
	mu    sync.Mutex                       // serializes changes to pages
	pages atomic.Pointer[map[uint64]*page] // by partition id / pageSize; copied on write
}

func (c *counters) load() map[uint64]*page {
	if pages := c.pages.Load(); pages != nil {
		return *pages
	}
	return nil
}

func (c *counters) of(partitionID uint64) *counter {
	p := c.load()[partitionID/pageSize]
	if p == nil {
		p = c.addPage(partitionID / pageSize)
	}
	return &p.counters[partitionID%pageSize]
}

func (c *counters) addPage(number uint64) *page {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.load()[number]; p != nil {
		return p
	}
	pages := map[uint64]*page{number: new(page)}
	maps.Copy(pages, c.load())
	c.pages.Store(&pages)
	return pages[number]
}

// drain resets the counters and passes those that were not zero to f. It must not be called concurrently. A count that
// races with the freeing of its page is lost, which is too little to affect a rate.
func (c *counters) drain(f func(partitionID uint64, bytes Traffic)) {
	expired := false
	for number, p := range c.load() {
		p.idle++
		for i := range uint64(pageSize) {
			if n := &p.counters[i]; n.in.Load() != 0 || n.out.Load() != 0 {
				p.idle = 0
				f(number*pageSize+i, Traffic{In: float64(n.in.Swap(0)), Out: float64(n.out.Swap(0))})
			}
		}
		expired = expired || p.idle >= idleDrains
	}
	if expired {
		c.mu.Lock()
		defer c.mu.Unlock()
		pages := maps.Clone(c.load())
		maps.DeleteFunc(pages, func(_ uint64, p *page) bool { return p.idle >= idleDrains })
		c.pages.Store(&pages)
	}
}
