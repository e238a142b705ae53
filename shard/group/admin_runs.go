package group

import (
	"slices"
	"sync"
	"time"
)

const (
	// maxAdminPause is the longest pause within a run. MirrorMaker syncs offsets once a minute, so a minute is too short.
	maxAdminPause = 2 * time.Minute
	// maxAdminRunBytes limits the memory of all runs. Beyond it, they all end.
	maxAdminRunBytes = 8 << 20
	// adminRunBytes and adminOffsetBytes estimate the memory of a run, without its name, and of one of its offsets.
	adminRunBytes, adminOffsetBytes = 256, 32
)

// adminRuns recognizes the programs that publish their progress through Java's Admin, and so look like a tool. A run
// starts with a reset, and lasts while such commits follow each other. Runs are not replicated, because the loss of one
// only makes its next commit count as a reset. The zero value is ready to use, and is safe for concurrent use.
type adminRuns struct {
	mu      sync.Mutex
	byGroup map[string]*adminRun // guarded by mu
	bytes   int                  // guarded by mu
}

type adminRun struct {
	last time.Time
	// offsets holds the run's latest offset for each partition that one of its resets has named.
	offsets map[uint64]int64
}

func (run *adminRun) active() bool { return run != nil && time.Since(run.last) <= maxAdminPause }

// continuedBy reports whether a commit only advances offsets that the group's run has committed.
func (a *adminRuns) continuedBy(r *Registry, name string, offsets []Offset) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	run := a.byGroup[name]
	return run.active() && !slices.ContainsFunc(offsets, func(o Offset) bool {
		last, has := run.offsets[o.PartitionID]
		position := r.position(name, o.PartitionID)
		return o.Offset != position && (!has || last != position || o.Offset < position)
	})
}

// record adds a stored commit to the group's run. Only a reset adds partitions, because only it saves their offsets.
func (a *adminRuns) record(name string, offsets []Offset, isReset bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byGroup == nil || a.bytes > maxAdminRunBytes {
		a.byGroup, a.bytes = make(map[string]*adminRun), 0
	}
	run := a.byGroup[name]
	if run == nil {
		run = new(adminRun)
		a.byGroup[name] = run
		a.bytes += adminRunBytes + len(name)
	}
	a.bytes -= adminOffsetBytes * len(run.offsets)
	if !run.active() {
		run.offsets = make(map[uint64]int64)
	}
	for _, o := range offsets {
		if _, has := run.offsets[o.PartitionID]; has || isReset {
			run.offsets[o.PartitionID] = o.Offset
		}
	}
	run.last = time.Now()
	a.bytes += adminOffsetBytes * len(run.offsets)
}
