package main

import (
	"os"
	"runtime/debug"
	"time"

	"github.com/streamhouse/streamhouse/internal/cgroup"
	"github.com/streamhouse/streamhouse/node"
)

// memoryLimitInterval is the least time between two readings of the container's memory limit.
const memoryLimitInterval = 10 * time.Second

// followMemoryLimit derives the runtime's memory limit from the container's, unless the operator has set GOMEMLIMIT.
// The runtime does that only for the CPUs. A container can be resized, so the limit is read again after garbage
// collections.
func followMemoryLimit() {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	var readAt time.Time
	var current int64
	follow := func() {
		if time.Since(readAt) < memoryLimitInterval {
			return
		}
		readAt = time.Now()
		// A failed reading, as at the limit of open files, looks like no limit, and must not lift the last one.
		if container := cgroup.Self().MemoryLimit(); container > 0 && container != current {
			current = container
			debug.SetMemoryLimit(node.HeapLimit(container))
		}
	}
	follow()
	afterEachGC(follow)
}
