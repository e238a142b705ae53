package merge

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

// inflowWindow is the period over which a shard's upload rate is measured.
const inflowWindow = 10 * time.Minute

// Scope restricts a survey. The zero value selects everything.
type Scope struct {
	// Shard reports whether a shard is surveyed.
	Shard func(number uint32) bool
	// SkipObject and SkipPartition report whether jobs must leave out an object or a partition for now.
	SkipObject    func(name string) bool
	SkipPartition func(id uint64) bool
	// Failing reports whether a partition has failed recently. It is compacted after the others.
	Failing func(id uint64) bool
	// Writing reports whether a partition's last job is still uploading. Jobs leave it out, but its merge remains due.
	Writing func(id uint64) bool
}

func (s *Scope) skipsObject(name string) bool {
	return fsm.IsLost(name) || s.SkipObject != nil && s.SkipObject(name)
}

func (s *Scope) skipsPartition(id uint64) bool {
	return s.writes(id) || s.SkipPartition != nil && s.SkipPartition(id)
}

func (s *Scope) writes(id uint64) bool { return s.Writing != nil && s.Writing(id) }

// partitions returns the partitions of the selected shards.
func (s *Scope) partitions(view *fsm.View) iter.Seq[partition] {
	return func(yield func(partition) bool) {
		for t := range view.StoredTopics() {
			var rules *topicRules
			for _, id := range t.PartitionIDs {
				p, ok := view.Partition(id)
				if !ok || s.Shard != nil && !s.Shard(p.Shard) {
					continue
				}
				if rules == nil {
					rules = rulesOf(t)
				}
				if !yield(partition{p, rules}) {
					return
				}
			}
		}
	}
}

// Backlog describes the work that is due for one reason.
type Backlog struct {
	// Items is the number of objects to purge, or of partitions to compact or merge. A partition with expired records
	// counts as one object.
	Items int
	// SinceMs is when the oldest item became due. It is computed from the metadata, so a restart or a new leader does not
	// reset it.
	SinceMs int64
}

func (b *Backlog) add(sinceMs int64) {
	if b.Items++; b.Items == 1 || sinceMs < b.SinceMs {
		b.SinceMs = sinceMs
	}
}

// Shard describes what a shard stores in the bucket, and what is due. It does not count the objects that the manifest no
// longer lists, which only await their deletion. An object with segments of several shards counts for the one with the
// lowest number, and its bytes are divided among them.
type Shard struct {
	Number            uint32
	Objects, Segments int
	// SealedSegments is the part of Segments that is in pages, and Pages is the number of references to those.
	SealedSegments, Pages int
	// DeadBytes estimates the bytes in the objects that are deleted, or were copied to another object. LiveBytes is the
	// rest.
	LiveBytes, DeadBytes int64
	// DeadSinceMs is the time since which the oldest dead bytes have been dead, or 0 if there are none.
	DeadSinceMs int64
	// Due is indexed by Reason.
	Due [numReasons]Backlog

	policy         Policy
	scope          *Scope
	partitions     []partition
	objects        map[string]*objectUsage // nil once the survey is finished
	uploadedBytes  int64                   // within the inflowWindow
	purgeableBytes int64                   // the dead bytes that have waited for Policy.settleMs
	baseline       *baseline
	sealedUsage    fsm.Usage

	// The work that is due, most urgent first.
	overdue, wasteful []*objectUsage
	compactions       []compaction
	merges, expiries  []Run
}

// compaction is a compacted partition and its state.
type compaction struct {
	partition
	Compaction
}

// Survey returns the shards that have partitions, ordered by number. It takes time in proportion to their segments, or
// to all segments once a partition has moved.
func (p Policy) Survey(view *fsm.View, now time.Time, scope Scope) []*Shard {
	shards := make(map[uint32]*Shard)
	for part := range scope.partitions(view) {
		s := shards[part.Shard]
		if s == nil {
			s = &Shard{Number: part.Shard, policy: p, scope: &scope, objects: make(map[string]*objectUsage), baseline: newBaseline()}
			shards[part.Shard] = s
		}
		if part.rules.compacts {
			s.addCompaction(compaction{part, p.compactionOf(part, now.UnixMilli())})
		}
		for i := range part.Segments {
			if seg := &part.Segments[i]; !s.countSealed(view, seg) {
				s.countSegment(part, seg)
			}
		}
		mergedEnd, merges := p.mergedEnd(part), len(s.merges)
		s.baseline.settled[part.ID] = settledOffset(part, mergedEnd)
		if s.addPartition(part, now.UnixMilli()); mergedEnd == part.UploadedEnd && len(s.merges) == merges {
			s.baseline.idle[part.ID] = part.Partition
		}
	}
	findSharedObjects(view, shards)
	for _, s := range shards {
		s.Objects, s.LiveBytes = int(s.sealedUsage.Objects()), s.sealedUsage.Bytes
		s.Segments += s.SealedSegments - s.Pages
		s.findPurges(view, now.UnixMilli())
		s.locateSegments()
		s.objects = nil
	}
	return sortShards(shards)
}

func sortShards(shards map[uint32]*Shard) []*Shard {
	return slices.SortedFunc(maps.Values(shards), func(a, b *Shard) int { return cmp.Compare(a.Number, b.Number) })
}

// HasDeadBytes reports whether the last full survey found dead bytes in an object that holds segments of the shard. It
// returns false for an object that this survey did not see.
func (s *Shard) HasDeadBytes(object string) bool {
	return s.baseline != nil && s.baseline.dead[object]
}

func (s *Shard) addCompaction(c compaction) {
	s.compactions = append(s.compactions, c)
	if c.State == CompactionDue {
		s.Due[Compact].add(c.DueSinceMs)
	}
}

// addPartition counts a partition and finds its runs. It reads only the recent uploads and the unsettled tail.
func (s *Shard) addPartition(p partition, nowMs int64) {
	if len(p.Segments) == 0 {
		return
	}
	s.partitions = append(s.partitions, p)
	s.Segments += len(p.Segments)
	s.findExpiry(p)
	for _, seg := range slices.Backward(p.Segments) {
		if firstMs, _ := seg.UploadTimes(); firstMs < nowMs-inflowWindow.Milliseconds() {
			break
		}
		s.uploadedBytes += int64(seg.SizeBytes)
	}
	if run, sinceMs, ok := s.findMerge(p); ok {
		if !s.scope.writes(p.ID) {
			s.merges = append(s.merges, run)
		}
		s.Due[Merge].add(sinceMs)
	}
}

// Job returns the next job that copies records, or nil if there is none for that reason. It returns nil for Compact,
// because a compaction pass selects its runs as it proceeds.
func (s *Shard) Job(reason Reason) *Job {
	var runs []Run
	switch reason {
	case Deadline:
		if runs = s.purgeRuns(s.overdue); len(runs) == 0 {
			runs = s.expiryRuns()
		}
	case DeadBytes:
		if s.isWasteful() {
			runs = s.purgeRuns(s.wasteful)
		}
	case Merge:
		runs = s.mergeRuns()
	default:
	}
	if len(runs) == 0 {
		return nil
	}
	return s.pack(reason, runs)
}

// runsIn calls yield with the first run that each partition has in the given objects, and reports to it whether the run
// has all of the partition's segments in those objects.
func (s *Shard) runsIn(objects []string, yield func(r Run, complete bool)) {
	selected := make(map[string]bool, len(objects))
	located := make(map[uint64][]location)
	for _, name := range objects {
		selected[name] = true
		for _, l := range s.baseline.locations[name] {
			located[l.partitionID] = append(located[l.partitionID], l)
		}
	}
	for _, p := range s.partitions {
		from, last := len(p.Segments), -1
		visit := func(i int) {
			if i < len(p.Segments) && selected[p.Segments[i].Object] {
				from, last = min(from, i), max(last, i)
			}
		}
		for _, l := range located[p.ID] {
			visit(p.SegmentIndex(l.offset))
		}
		for i := s.baseline.tailIndex(p); i < len(p.Segments); i++ {
			visit(i)
		}
		if last < 0 || s.scope.skipsPartition(p.ID) {
			continue
		}
		to := from + 1
		for to < len(p.Segments) && selected[p.Segments[to].Object] {
			to++
		}
		to = from + p.copyable(p.Segments[from:to], s.policy.objectBytes())
		yield(Run{partition: p, Inputs: p.Segments[from:to]}, last < to)
	}
}
