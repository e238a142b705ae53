package cache

import (
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// runExpiry evicts each block before it has been loaded for MaxAge, until the cache is closed. Reads do not extend that
// time, because a block that is still read may also hold deleted records of other partitions.
func (c *Cache) runExpiry() {
	interval := c.cfg.MaxAge / 8
	for pause.For(c.ctx, interval) == nil {
		now := time.Now()
		c.forgetIf(func(b *block) bool { return now.Sub(b.loadedAt) > c.cfg.MaxAge-interval })
	}
}
