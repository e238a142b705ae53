package merge

import (
	"cmp"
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

// Backlog describes the work that is due for one reason.
type Backlog struct {
	// Items is the number of objects to purge, or of partitions to compact or merge.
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
	// DeadBytes estimates the bytes in the objects that are deleted, or were copied to another object. LiveBytes is the
	// rest.
	LiveBytes, DeadBytes int64
	// DeadSinceMs is the time since which the oldest dead bytes have been dead, or 0 if there are none.
	DeadSinceMs int64
	// Due is indexed by Reason.
	Due [numReasons]Backlog

	policy        Policy
	scope         *Scope
	partitions    []partition
	objects       map[string]*objectUsage
	uploadedBytes int64 // within the inflowWindow

	// The work that is due, most urgent first.
	overdue, wasteful []*objectUsage
	compactions       []compaction
	merges            []Run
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
	for t := range view.Topics() {
		var rules *topicRules
		for _, id := range t.PartitionIDs {
			part, ok := view.Partition(id)
			if !ok || scope.Shard != nil && !scope.Shard(part.Shard) {
				continue
			}
			s := shards[part.Shard]
			if s == nil {
				s = &Shard{Number: part.Shard, policy: p, scope: &scope, objects: make(map[string]*objectUsage)}
				shards[part.Shard] = s
			}
			if rules == nil {
				rules = rulesOf(t)
			}
			s.addPartition(partition{part, rules}, now.UnixMilli())
		}
	}
	findSharedObjects(view, shards)
	for _, s := range shards {
		s.findPurges(view, now.UnixMilli())
	}
	return slices.SortedFunc(maps.Values(shards), func(a, b *Shard) int { return cmp.Compare(a.Number, b.Number) })
}

func (s *Shard) addPartition(p partition, nowMs int64) {
	if p.rules.compacts {
		c := s.policy.compactionOf(p, nowMs)
		s.compactions = append(s.compactions, compaction{p, c})
		if c.State == CompactionDue {
			s.Due[Compact].add(c.DueSinceMs)
		}
	}
	if len(p.Segments) == 0 {
		return
	}
	s.partitions = append(s.partitions, p)
	s.Segments += len(p.Segments)
	for i := range p.Segments {
		s.countSegment(p, &p.Segments[i])
	}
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
		runs = s.purgeRuns(s.overdue)
	case DeadBytes:
		runs = s.purgeRuns(s.wasteful)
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
	for _, name := range objects {
		selected[name] = true
	}
	isSelected := func(seg fsm.Segment) bool { return selected[seg.Object] }
	for _, p := range s.partitions {
		from := slices.IndexFunc(p.Segments, isSelected)
		if from < 0 || s.scope.skipsPartition(p.ID) {
			continue
		}
		to := from + 1
		for to < len(p.Segments) && isSelected(p.Segments[to]) {
			to++
		}
		to = from + p.copyable(p.Segments[from:to], s.policy.objectBytes())
		yield(Run{partition: p, Inputs: p.Segments[from:to]}, !slices.ContainsFunc(p.Segments[to:], isSelected))
	}
}
