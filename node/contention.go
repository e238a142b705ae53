package node

import (
	"runtime/metrics"
	"sync"
	"time"
)

const (
	// The CPUs are contended if more than one in a hundred goroutines waits longer than contendedWait to run. A produce
	// request passes through more than ten goroutines, so such waits dominate its p99.
	contendedWait = time.Millisecond
	// minContentionPeriod is the shortest period that is judged, so that its p99 rests on enough samples.
	minContentionPeriod = 250 * time.Millisecond
	// contentionHold is how long contention is reported after it was last seen. Work that slows down removes the contention
	// that it has caused, and would otherwise be back at full speed after one period.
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
	last              workload
	sampledAt, seenAt time.Time
}

// delaysWrites reports whether the node has recently handled writes while its CPUs were contended.
func (c *contention) delaysWrites() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.sampledAt) >= minContentionPeriod {
		now := c.sample()
		if now.writtenBytes != c.last.writtenBytes && 100*(now.longWaits-c.last.longWaits) > now.waits-c.last.waits {
			c.seenAt = time.Now()
		}
		c.last, c.sampledAt = now, time.Now()
	}
	return time.Since(c.seenAt) < contentionHold
}

func (n *Node) sampleWorkload() (w workload) {
	for _, sh := range n.shards.All() {
		w.writtenBytes += sh.AppliedBytes()
	}
	w.waits, w.longWaits = schedulerWaits()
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
