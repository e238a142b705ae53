package cache

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	hits, misses               prometheus.Counter
	prefetchBytes, wastedBytes prometheus.Counter
	hedges, hedgesWon          prometheus.Counter
}

func newMetrics(c *Cache) metrics {
	f := promauto.With(c.cfg.Registerer)
	counter := func(name, help string) prometheus.Counter {
		return f.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	f.NewGaugeFunc(prometheus.GaugeOpts{Name: "streamhouse_cache_size_bytes", Help: "Memory used by blocks that are cached or in flight, in bytes."},
		func() float64 { return float64(c.SizeBytes()) })
	f.NewGaugeFunc(prometheus.GaugeOpts{Name: "streamhouse_cache_capacity_bytes", Help: "Maximum memory for cached blocks, in bytes."},
		func() float64 { return float64(c.cfg.CapacityBytes) })
	return metrics{
		hits:          counter("streamhouse_cache_hits_total", "Total number of reads that were served from the cache."),
		misses:        counter("streamhouse_cache_misses_total", "Total number of reads that had to wait for the object store."),
		prefetchBytes: counter("streamhouse_cache_prefetch_bytes_total", "Total number of bytes that were fetched before a read waited for them."),
		wastedBytes:   counter("streamhouse_cache_prefetch_wasted_bytes_total", "Total number of prefetched bytes that were evicted without being read."),
		hedges:        counter("streamhouse_cache_hedges_total", "Total number of GET requests that were sent a second time because the first was slow."),
		hedgesWon:     counter("streamhouse_cache_hedges_won_total", "Total number of hedged requests in which the second attempt finished first."),
	}
}
