package cache

import (
	"math/bits"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Config configures a Cache. The zero value selects the defaults.
type Config struct {
	// CapacityBytes limits the total size of the blocks, including those in flight. The default is 256 MiB.
	CapacityBytes int64
	// BlockBytes is the size of a block, the unit of eviction. The default is 128 KiB. It is smaller, down to 16 KiB, if
	// the cache would otherwise have fewer than 1,024 blocks, because every reader needs at least one.
	BlockBytes int64
	// RequestBytes is the size that requests aim for. A request may be half as large again, if that avoids a small one
	// for the remainder. The default is 8 MiB, or 1/8 of the capacity if that is smaller.
	RequestBytes int64
	// MaxAge limits how long a block stays in memory after it was fetched. Zero means no limit.
	MaxAge time.Duration
	// Registerer registers the cache's metrics. It may be nil.
	Registerer prometheus.Registerer
}

func (c Config) withDefaults() Config {
	if c.CapacityBytes <= 0 {
		c.CapacityBytes = 256 << 20
	}
	if c.BlockBytes <= 0 {
		size := min(max(c.CapacityBytes/1024, 16<<10), 128<<10, c.CapacityBytes)
		c.BlockBytes = 1 << (bits.Len64(uint64(size)) - 1) // a power of two fills its pooled buffer
	}
	if c.RequestBytes <= 0 {
		c.RequestBytes = max(min(8<<20, c.CapacityBytes/8), c.BlockBytes)
	}
	return c
}
