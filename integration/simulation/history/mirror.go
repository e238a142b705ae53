package history

import (
	"slices"
	"sync"
)

// Mirror records the writes on both sides of a mirror, and the committed reads of the copy. Unlike a History, it spans the
// recoveries of both clusters. It is safe for concurrent use.
type Mirror struct {
	compactedTopic string

	mu     sync.Mutex
	writes []*MirrorWrite
	// epochs has one element for each recovery epoch of the cluster with the copy.
	epochs []*mirrorEpoch
	// sourceEnds is where the source's partitions ended after its recovery, or nil if it was not recovered.
	sourceEnds map[Partition]int64
}

type mirrorEpoch struct {
	reads []mirrorRead
	ends  map[Partition]CopyEnds
}

type mirrorRead struct {
	partition  Partition
	from, next int64
	records    []Record
	// sent is the number of writes that had been sent when the read ended.
	sent int
}

// CopyEnds describes a partition of the copy at the end of a recovery epoch.
type CopyEnds struct {
	// Mirrored is the offset below which the records came from the source. Uploaded is the end of the manifest.
	Mirrored, Uploaded int64
}

// MirrorWrite is one record, whose value is unique. Its outcome is unknown until Commit or Fail is called.
type MirrorWrite struct {
	Write
	// Local is set for a write to the copy, and unset for a write to the source.
	Local, Transactional bool

	offset             int64 // -1 while it is unknown
	committed, invalid bool
	epoch              int // the recovery epoch of the cluster that it was sent to
}

// NewMirror returns an empty record. In compactedTopic, a later record may replace an earlier one of its key.
func NewMirror(compactedTopic string) *Mirror {
	return &Mirror{compactedTopic: compactedTopic, epochs: []*mirrorEpoch{{}}}
}

// Send records that a batch is about to be sent.
func (m *Mirror) Send(batch []*MirrorWrite) {
	m.update(batch, func(_ int, w *MirrorWrite) {
		w.offset, m.writes = -1, append(m.writes, w)
		if w.Local {
			w.epoch = len(m.epochs) - 1
		} else if m.sourceEnds != nil {
			w.epoch = 1
		}
	})
}

// Store records the base offset with which a batch was acknowledged.
func (m *Mirror) Store(batch []*MirrorWrite, base int64) {
	m.update(batch, func(i int, w *MirrorWrite) { w.offset = base + int64(i) })
}

// Commit records that stored writes must be visible.
func (m *Mirror) Commit(writes []*MirrorWrite) {
	m.update(writes, func(_ int, w *MirrorWrite) { w.committed = true })
}

// Fail records that writes were rejected or aborted.
func (m *Mirror) Fail(writes []*MirrorWrite) {
	m.update(writes, func(_ int, w *MirrorWrite) { w.invalid = true })
}

func (m *Mirror) update(writes []*MirrorWrite, change func(int, *MirrorWrite)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, w := range writes {
		change(i, w)
	}
}

// Read records that a committed read of the copy found exactly these records in the offsets [from, next).
func (m *Mirror) Read(p Partition, from, next int64, records []Record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.epochs[len(m.epochs)-1]
	e.reads = append(e.reads, mirrorRead{p, from, next, records, len(m.writes)})
}

// CommittedEnd returns the offset after the last committed write to a partition of the source, or of the copy in its current
// recovery epoch.
func (m *Mirror) CommittedEnd(p Partition, local bool) (end int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, w := range m.writes {
		if w.Partition == p && w.committed && w.Local == local && (!local || w.epoch == len(m.epochs)-1) {
			end = max(end, w.offset+1)
		}
	}
	return end
}

// RecoverSource records where the source's partitions end after its recovery. It may be called once.
func (m *Mirror) RecoverSource(ends map[Partition]int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sourceEnds = ends
}

// EndEpoch records the state in which the copy's cluster was lost, or in which the run has ended.
func (m *Mirror) EndEpoch(ends map[Partition]CopyEnds) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.epochs[len(m.epochs)-1].ends = ends
	m.epochs = append(m.epochs, &mirrorEpoch{})
}

// Check returns the violations in the epochs that have ended.
func (m *Mirror) Check() []Violation {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &checker{counts: make(map[violationKey]int)}
	for number, e := range m.epochs {
		for _, p := range sortedPartitions(e.ends) {
			pc := copyChecker{checker: c, m: m, p: p, epoch: number, mirroredEnd: e.ends[p].Mirrored, seen: make(map[*MirrorWrite]int64)}
			pc.writes = slices.DeleteFunc(slices.Clone(m.writes), func(w *MirrorWrite) bool { return w.Partition != p })
			reads := slices.DeleteFunc(slices.Clone(e.reads), func(r mirrorRead) bool { return r.partition != p })
			pc.checkSeen(reads)
			pc.checkComplete(reads, pc.checkDivergence(reads))
		}
	}
	return c.violations
}
