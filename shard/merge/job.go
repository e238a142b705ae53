package merge

import (
	"math"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	// maxRuns limits the segments of a new object, which keeps its command below the lowest message size limit of a node.
	maxRuns = 8000
	// maxInputSegments limits the segments that a job reads, because each of them needs memory besides its bytes.
	maxInputSegments = 1 << 16
)

// partition is a partition with the rules of its topic.
type partition struct {
	*fsm.Partition

	rules *topicRules
}

// Run is a sequence of adjacent segments of a partition, which a job replaces with one segment.
type Run struct {
	partition

	// Inputs are the segments of the run. Callers must not modify them.
	Inputs []fsm.Segment
	// promoted is set if the new segment is one level above the inputs.
	promoted bool
	// expires is set if the new segment omits the expired records.
	expires bool
}

// Offsets returns the offsets that the new segment covers. They exclude the deleted records.
func (r *Run) Offsets() (base, end int64) {
	return max(r.Inputs[0].BaseOffset, r.LogStart), r.Inputs[len(r.Inputs)-1].EndOffset
}

// Origin returns the origin of the new segment.
func (r *Run) Origin() segment.Merge {
	var e extent
	for i := range r.Inputs {
		e = e.with(&r.Inputs[i])
	}
	if r.promoted {
		e.level++
	}
	return segment.Merge{FirstUploadMs: e.firstUploadMs, LastUploadMs: e.lastUploadMs, Level: e.level, LogStart: r.LogStart, CompactedMs: r.CompactedMs}
}

func totalBytes(segments []fsm.Segment) (bytes int64) {
	for i := range segments {
		bytes += storedBytes(&segments[i])
	}
	return bytes
}

// storedBytes returns the size of a segment and its index.
func storedBytes(s *fsm.Segment) int64 { return int64(s.SizeBytes + s.IndexBytes) }

// extent summarizes a run while it grows.
type extent struct {
	firstUploadMs, lastUploadMs int64
	level                       uint32
	segments                    int
	bytes                       int64
	base, end                   int64
}

// with returns the extent of the run after adding a segment to either end.
func (e extent) with(s *fsm.Segment) extent {
	if e.segments == 0 {
		e.firstUploadMs, e.base = math.MaxInt64, math.MaxInt64
	}
	firstMs, lastMs := s.UploadTimes()
	e.firstUploadMs, e.lastUploadMs, e.level = min(e.firstUploadMs, firstMs), max(e.lastUploadMs, lastMs), max(e.level, s.Level)
	e.base, e.end = min(e.base, s.BaseOffset), max(e.end, s.EndOffset)
	e.segments++
	e.bytes += storedBytes(s)
	return e
}

// fitsJob reports whether one job can read the run. A single segment always fits.
func (e extent) fitsJob(objectBytes int64) bool {
	return e.segments == 1 || e.segments <= fsm.MaxMergeSources && e.bytes <= objectBytes
}

// fitsRetention reports whether the run is short enough for retention to delete it as a whole. A single segment always
// is.
func (e extent) fitsRetention(r *topicRules) bool {
	return e.segments == 1 || e.lastUploadMs-e.firstUploadMs <= r.maxSpanMs && e.bytes <= r.maxBytes
}

// copyable returns how many of the leading segments a copy can combine. A copy never combines compacted segments with
// uncompacted ones, because the dirty ratio of a partition is computed from whole segments.
func (p partition) copyable(segments []fsm.Segment, objectBytes int64) int {
	var e extent
	for i := range segments {
		e = e.with(&segments[i])
		if !e.fitsJob(objectBytes) || !e.fitsRetention(p.rules) || i > 0 && e.base < p.CompactedEnd && e.end > p.CompactedEnd {
			return i
		}
	}
	return len(segments)
}

// Job is a set of runs that are written to one new object. It has at most one run of each partition.
type Job struct {
	Shard  uint32
	Reason Reason
	Runs   []Run
	// Sources names the objects that hold the runs.
	Sources []string

	bytes    int64
	segments int
}

// add adds a run, and reports whether the limits of a job allowed that. The first run always fits. Half of the last run may
// exceed objectBytes, so that objects have that size on average instead of always being smaller.
func (j *Job) add(r Run, objectBytes int64) bool {
	bytes, segments := totalBytes(r.Inputs), j.segments+len(r.Inputs)
	if len(j.Runs) > 0 && (j.bytes+bytes/2 > objectBytes || segments > maxInputSegments || len(j.Runs) == maxRuns) {
		return false
	}
	sources := j.Sources
	for i := range r.Inputs {
		if name := r.Inputs[i].Object; !slices.Contains(sources, name) {
			sources = append(sources, name)
		}
	}
	if len(sources) > fsm.MaxMergeSources {
		return false
	}
	j.Runs, j.Sources, j.bytes, j.segments = append(j.Runs, r), sources, j.bytes+bytes, segments
	return true
}

// group identifies the runs that should share an object, because the new segments will be released at about the same
// time. The zero value is the group of everything that is too small for an object of its own.
type group struct {
	lifetime

	// small is set if the new segments will be merged again.
	small bool
}

// pack returns a job with the first run and as many other runs of its group as fit.
func (s *Shard) pack(reason Reason, runs []Run) *Job {
	groups, groupBytes := make([]group, len(runs)), make(map[group]int64)
	for i := range runs {
		bytes := totalBytes(runs[i].Inputs)
		groups[i] = group{runs[i].rules.lifetime, bytes < smallBytes}
		groupBytes[groups[i]] += bytes
	}
	job := &Job{Shard: s.Number, Reason: reason}
	for i := range runs {
		if groupBytes[groups[i]] < smallBytes {
			groups[i] = group{}
		}
		if groups[i] == groups[0] {
			job.add(runs[i], s.policy.objectBytes())
		}
	}
	return job
}
