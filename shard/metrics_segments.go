package shard

import (
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

// otherPartitions is the pseudo partition id that aggregates all topics without their own series. No real partition has
// this id.
const otherPartitions = 0

// segmentCollector exports the segment counters of the partitions that this node leads. It keeps a partition's counters
// until the partition is deleted, even while another node is the leader, so that they never decrease.
type segmentCollector struct {
	writes  *prometheus.Desc
	flushes *prometheus.Desc

	mu     sync.Mutex
	filter topiclabel.Filter
	counts map[uint64]segmentCounts
	led    map[uint32]func() []ledPartition
}

type segmentCounts struct{ writes, flushes float64 }

// ledPartition identifies a partition of a shard that this node leads.
type ledPartition struct {
	id     uint64
	topic  string
	number int32
}

func newSegmentCollector() *segmentCollector {
	labels := []string{"topic", "partition"}
	return &segmentCollector{
		writes:  prometheus.NewDesc("streamhouse_segment_writes_total", "Total number of segments whose upload was started.", labels, nil),
		flushes: prometheus.NewDesc("streamhouse_segment_flushes_total", "Total number of segments uploaded and committed to the manifest.", labels, nil),
		counts:  make(map[uint64]segmentCounts),
		led:     make(map[uint32]func() []ledPartition),
	}
}

var _ prometheus.Collector = (*segmentCollector)(nil)

// Describe implements prometheus.Collector.
func (c *segmentCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.writes
	ch <- c.flushes
}

// Collect implements prometheus.Collector.
func (c *segmentCollector) Collect(ch chan<- prometheus.Metric) {
	c.mu.Lock()
	sources, filter := slices.Collect(maps.Values(c.led)), c.filter
	c.mu.Unlock()
	collect := func(id uint64, labels ...string) {
		n := c.get(id)
		ch <- prometheus.MustNewConstMetric(c.writes, prometheus.CounterValue, n.writes, labels...)
		ch <- prometheus.MustNewConstMetric(c.flushes, prometheus.CounterValue, n.flushes, labels...)
	}
	seen := make(map[uint64]bool) // a partition that moves during the scrape is listed by both shards
	for _, f := range sources {
		for _, p := range f() {
			if filter.Label(p.topic) != topiclabel.Other && !seen[p.id] {
				seen[p.id] = true
				collect(p.id, p.topic, strconv.Itoa(int(p.number)))
			}
		}
	}
	if !filter.All() {
		collect(otherPartitions, topiclabel.Other, topiclabel.Other)
	}
}

func (c *segmentCollector) setFilter(filter topiclabel.Filter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.filter = filter
}

func (c *segmentCollector) get(id uint64) segmentCounts {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[id]
}

func (c *segmentCollector) add(id uint64, writes, flushes float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.counts[id]
	c.counts[id] = segmentCounts{n.writes + writes, n.flushes + flushes}
}

// forget removes the counters of deleted partitions. It calls view after listing the counters, so that a newly created
// partition is not mistaken for a deleted one.
func (c *segmentCollector) forget(view func() *fsm.View) {
	c.mu.Lock()
	ids := slices.Collect(maps.Keys(c.counts))
	c.mu.Unlock()
	latest := view()
	ids = slices.DeleteFunc(ids, func(id uint64) bool { _, ok := latest.Partition(id); return ok || id == otherPartitions })
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		delete(c.counts, id)
	}
}

func (c *segmentCollector) addShard(shard uint32, partitions func() []ledPartition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.led[shard] = partitions
}

func (c *segmentCollector) removeShard(shard uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.led, shard)
}
