package node

import (
	"runtime/metrics"
	"sync"
	"time"
)

const (
	// The CPUs are contended if the p99 of the goroutines' waits for a CPU exceeds contendedWait. A produce request passes
	// through more than ten goroutines, so such waits dominate its own p99.
	contendedWait = time.Millisecond
	// minWaits is the number of waits that a period needs for its p99 to be meaningful.
	minWaits = 1000
	// contentionHold is how long contention is reported after it was last seen. Work that slows down removes the contention
	// that it has caused, and would otherwise be back at full speed after one period. A period that has lasted longer than
	// this is discarded, because it says little about the present.
	contentionHold = 30 * time.Second
)

// workload counts what a node has done since it started.
type workload struct {
	writtenBytes     int64  // applied by the node's replicas, as leaders or followers
	waits, longWaits uint64 // of goroutines for a CPU
}

// contention detects that writes compete with other work for the CPUs. Go has no priorities, so background work has to
// slow itself down. It samples only when it is asked, and so never wakes an idle node. It is safe for concurrent use.
type contention struct {
	sample func() workload

	mu                sync.Mutex
	start             workload // of the current period
	startedAt, seenAt time.Time
}

// delaysWrites reports whether the node has recently handled writes while its CPUs were contended.
func (c *contention) delaysWrites() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, stale := c.sample(), time.Since(c.startedAt) > contentionHold
	if waits := now.waits - c.start.waits; stale || waits >= minWaits {
		if !stale && now.writtenBytes != c.start.writtenBytes && 100*(now.longWaits-c.start.longWaits) > waits {
			c.seenAt = time.Now()
		}
		c.start, c.startedAt = now, time.Now()
	}
	return time.Since(c.seenAt) < contentionHold
}

func (n *Node) sampleWorkload() (w workload) {
	for _, sh := range n.shards.All() {
		w.writtenBytes += sh.AppliedBytes()
	}
	w.waits, w.longWaits = n.env.SchedulerWaits()
	return w
}

// schedulerWaits counts the waits for a CPU that the runtime has sampled, and those of at least contendedWait.
func schedulerWaits() (all, long uint64) {
	samples := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	metrics.Read(samples)
	histogram := samples[0].Value.Float64Histogram()
	for i, count := range histogram.Counts {
		all += count
		if histogram.Buckets[i] >= contendedWait.Seconds() {
			long += count
		}
	}
	return all, long
}
