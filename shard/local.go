package shard

import (
	"slices"
	"sort"

	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// A partition gets a new index point after pointBytes of batches or pointEntries Raft entries, whichever comes
	// first.
	pointBytes   = 64 << 10
	pointEntries = 64
)

// memBatch is a batch in memory. Its data aliases a Raft entry and must not be modified, so the base offset is stored
// separately.
type memBatch struct {
	base int64
	data record.Batch
}

func (m memBatch) next() int64 { return m.base + int64(m.data.NumRecords()) }

// memRun is a sequence of one partition's batches with contiguous offsets.
type memRun []memBatch

// end returns the offset after the last record of the run, or base if the run is empty.
func (r memRun) end(base int64) int64 {
	if len(r) == 0 {
		return base
	}
	return r[len(r)-1].next()
}

func (r memRun) bytes() (n int64) {
	for _, m := range r {
		n += int64(len(m.data))
	}
	return n
}

// from returns the rest of the run, starting with the batch that contains offset. ok is false if no batch contains it.
func (r memRun) from(offset int64) (rest memRun, ok bool) {
	if len(r) == 0 || offset < r[0].base || offset >= r.end(0) {
		return nil, false
	}
	i := sort.Search(len(r), func(i int) bool { return r[i].base > offset }) - 1
	return r[i:], true
}

// tail keeps the newest batches of all partitions in memory. When it exceeds maxBytes, it evicts the oldest batches.
type tail struct {
	maxBytes int64
	bytes    int64
	order    []uint64 // partition ids of the batches, oldest first
	runs     map[uint64]memRun
	dropped  int // batches that were dropped since order was last cleaned
}

func newTail(maxBytes int64) *tail {
	return &tail{maxBytes: maxBytes, runs: make(map[uint64]memRun)}
}

func (t *tail) add(partitionID uint64, m memBatch) {
	t.runs[partitionID] = append(t.runs[partitionID], m)
	t.order = append(t.order, partitionID)
	t.bytes += int64(len(m.data))
	t.trim()
}

func (t *tail) trim() {
	for t.bytes > t.maxBytes && len(t.order) > 1 {
		t.evict()
	}
}

func (t *tail) evict() {
	id := t.order[0]
	t.order = t.order[1:]
	run := t.runs[id]
	if len(run) == 0 {
		return // the partition was dropped
	}
	t.bytes -= int64(len(run[0].data))
	run[0] = memBatch{}
	if len(run) == 1 {
		delete(t.runs, id)
		return
	}
	t.runs[id] = run[1:]
}

func (t *tail) drop(partitionID uint64) {
	t.bytes -= t.runs[partitionID].bytes()
	t.dropped += len(t.runs[partitionID])
	delete(t.runs, partitionID)
	// Evictions do not clean order if topics are deleted before they fill the tail.
	if t.dropped > len(t.order)/2 {
		t.order, t.dropped = slices.DeleteFunc(t.order, func(id uint64) bool { return len(t.runs[id]) == 0 }), 0
	}
}

// point is an element of the sparse index. index is the index of a Raft entry, and base is the base offset of the
// partition's first batch in that entry.
type point struct {
	base  int64
	index uint64
}

// pointIndex is the sparse index of one partition over the local Raft log.
type pointIndex struct {
	points []point
	bytes  int64  // size of the batches since the last point
	last   uint64 // Raft index of the newest batch
}

// add records a batch of the given size. Only the partition's first batch in a Raft entry can become a point.
func (x *pointIndex) add(p point, bytes int64) {
	if first := p.index != x.last; first {
		k := len(x.points) - 1
		if k < 0 || x.bytes >= pointBytes || p.index-x.points[k].index >= pointEntries {
			x.points = append(x.points, p)
			x.bytes = 0
		}
		x.last = p.index
	}
	x.bytes += bytes
}

// floor returns the last point at or below offset. It returns false if there is none, or if the point precedes
// firstIndex, the start of the log.
func (x *pointIndex) floor(offset int64, firstIndex uint64) (point, bool) {
	i := sort.Search(len(x.points), func(i int) bool { return x.points[i].base > offset }) - 1
	if i < 0 || x.points[i].index < firstIndex {
		return point{}, false
	}
	return x.points[i], true
}

// trim drops the points before firstIndex.
func (x *pointIndex) trim(firstIndex uint64) {
	i := sort.Search(len(x.points), func(i int) bool { return x.points[i].index >= firstIndex })
	x.points = append([]point(nil), x.points[i:]...)
}

// batchPosition identifies a batch by the index of its Raft entry and its position in that entry.
type batchPosition struct {
	index    uint64
	position int
}

// rejectedFrom returns the suffix of rejected that starts at the given Raft index.
func rejectedFrom(rejected []batchPosition, index uint64) []batchPosition {
	return rejected[sort.Search(len(rejected), func(i int) bool { return rejected[i].index >= index }):]
}

// local holds the data that this replica needs to read its own log. Unlike state, it is not replicated and differs
// between replicas.
type local struct {
	tail    *tail
	index   map[uint64]*pointIndex
	extents extents
	// extentCount is the number of extents of all partitions.
	extentCount int
	// pinned holds the batches that a snapshot includes because they were not uploaded yet. They stay in memory until
	// they are uploaded.
	pinned map[uint64]memRun
	// rejected lists, in log order, the batches that are in the log but were not assigned offsets.
	rejected []batchPosition
	// firstIndex is the first Raft index that the index and rejected fields cover. It is 0 until an entry is applied.
	firstIndex uint64
}

func newLocal(tailBytes int64) *local {
	return &local{
		tail:    newTail(tailBytes),
		index:   make(map[uint64]*pointIndex),
		extents: make(extents),
		pinned:  make(map[uint64]memRun),
	}
}

// addBatch indexes a batch that was assigned its offset by the Raft entry at index, and adds it to the tail.
func (l *local) addBatch(partitionID uint64, index uint64, m memBatch) {
	x := l.index[partitionID]
	if x == nil {
		x = &pointIndex{}
		l.index[partitionID] = x
	}
	x.add(point{base: m.base, index: index}, int64(len(m.data)))
	l.tail.add(partitionID, m)
}

// forcePoints makes the next batch of each partition an index point, because the log before that batch may be
// truncated.
func (l *local) forcePoints() {
	for _, x := range l.index {
		x.bytes = pointBytes
	}
}

// unpin releases the pinned batches of a partition below offset end.
func (l *local) unpin(partitionID uint64, end int64) {
	run := l.pinned[partitionID]
	i := 0
	for i < len(run) && run[i].next() <= end {
		i++
	}
	if i == len(run) {
		delete(l.pinned, partitionID)
		return
	}
	l.pinned[partitionID] = append(memRun(nil), run[i:]...)
}

func (l *local) drop(partitionID uint64) {
	l.tail.drop(partitionID)
	delete(l.index, partitionID)
	l.extentCount -= len(l.extents[partitionID])
	delete(l.extents, partitionID)
	delete(l.pinned, partitionID)
}

// trim removes the index points, extents and rejected batches before firstIndex.
func (l *local) trim(firstIndex uint64) {
	if firstIndex <= l.firstIndex {
		return
	}
	l.firstIndex = firstIndex
	for id, x := range l.index {
		if x.trim(firstIndex); len(x.points) == 0 {
			delete(l.index, id)
		}
	}
	l.extentCount = l.extents.trim(firstIndex)
	l.rejected = slices.Clone(rejectedFrom(l.rejected, firstIndex))
}

// evictTruncated evicts the oldest batches from the tail, up to the first one that can be found in the log. firstIndex
// is the start of the log, or 0 if the log is empty.
func (l *local) evictTruncated(firstIndex uint64) {
	for len(l.tail.order) > 0 {
		id := l.tail.order[0]
		if run, x := l.tail.runs[id], l.index[id]; len(run) > 0 && x != nil && firstIndex > 0 {
			if _, ok := x.floor(run[0].base, firstIndex); ok {
				return
			}
		}
		l.tail.evict()
	}
}
