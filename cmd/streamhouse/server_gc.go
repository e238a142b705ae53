package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// minHeapHeadroom is the least amount by which a large heap may grow between two garbage collections.
const minHeapHeadroom = 64 << 20

// limitHeapHeadroom adjusts the garbage collector's target after every collection, unless the operator has set GOGC.
//
// By default, the heap grows to twice its live size, on the assumption that a collection takes time in proportion to
// that size. Most of a busy node's heap consists of records, which contain no pointers and cost almost nothing to mark.
// The headroom therefore follows only the memory that the collector has to scan.
func limitHeapHeadroom() {
	if os.Getenv("GOGC") != "" {
		return
	}
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}, {Name: "/gc/gogc:percent"}}
	afterEachGC(func() {
		metrics.Read(samples)
		// Setting the target stops the world, so a small change is ignored.
		percent := gcPercent(samples[0].Value.Uint64(), samples[1].Value.Uint64())
		if change := percent - int(samples[2].Value.Uint64()); max(change, -change) >= 5 {
			debug.SetGCPercent(percent)
		}
	})
}

// gcPercent returns the value of GOGC for a heap of liveBytes, of which the collector scans scannedBytes. The headroom is
// twice the scanned size, because the strings that belong to the scanned objects must be marked too. The lower limit
// accounts for sweeping, whose cost does grow with the records.
func gcPercent(liveBytes, scannedBytes uint64) int {
	headroom := max(minHeapHeadroom, 2*scannedBytes)
	return int(min(max(100*headroom/max(liveBytes, 1), 20), 100))
}

// afterEachGC calls fn after each garbage collection. Unlike a ticker, it does not wake an idle process.
func afterEachGC(fn func()) {
	// The object contains a pointer, because the runtime may put a small object without one into a shared allocation.
	runtime.AddCleanup(new(*byte), func(fn func()) {
		fn()
		afterEachGC(fn)
	}, fn)
}
