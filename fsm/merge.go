package fsm

import (
	"math"
	"slices"
	"sort"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func init() {
	declare((*mutation).mergeSegments, commandRules{level: FeatureLevelMerges, tooLow: mergesTooLow})
}

// MaxMergeSources limits the number of objects that one MergeSegments command names as its sources.
const MaxMergeSources = 64

// mergeSegments replaces runs of adjacent segments with the segments of a new object. Each run is a separate
// compare-and-swap, so a trim or a repair of one partition does not affect the others.
//
// The comparison needs no epoch or lease. Object names are never reused, and an object has at most one segment of a
// partition, so the names of the sources and the offsets identify exactly what the merge has read. If a former leader
// and the current one merge the same run, the first command wins and the second changes nothing.
func (m *mutation) mergeSegments(c *metav1.MergeSegments) *Rejection {
	if n := len(c.GetSources()); n < 1 || n > MaxMergeSources {
		return invalid("sources", "got %d objects; must be between 1 and %d", n, MaxMergeSources)
	}
	if slices.Contains(c.GetSources(), c.GetObject()) {
		return invalid("sources", "object %s cannot replace itself", c.GetObject())
	}
	for i, e := range c.GetSegments() {
		if e.GetFirstUploadMs() <= 0 || e.GetLastUploadMs() < e.GetFirstUploadMs() {
			return invalid("segments", "segment %d has the invalid upload times %d to %d", i, e.GetFirstUploadMs(), e.GetLastUploadMs())
		}
	}
	return m.commitObject("object", c.GetObject(), c.GetObjectBytes(), c, c.GetTimeMs(), func(e *metav1.SegmentEntry) metav1.SegmentOutcome {
		return m.mergeRun(c, e)
	})
}

func mergesTooLow(current uint32) *Rejection {
	return wrongState("the cluster is at feature level %d, but merges require level %d", current, FeatureLevelMerges)
}

// mergeRun replaces the run that covers the offsets of e.
func (m *mutation) mergeRun(c *metav1.MergeSegments, e *metav1.SegmentEntry) metav1.SegmentOutcome {
	known, ok := m.Partition(e.GetPartitionId())
	if !ok || known.Shard != c.GetShard() {
		return metav1.SegmentOutcome_SEGMENT_OUTCOME_NO_PARTITION
	}
	seg := newSegment(c.GetObject(), e)
	from := known.SegmentIndex(seg.BaseOffset)
	to := sort.Search(len(known.Segments), func(i int) bool { return known.Segments[i].BaseOffset >= seg.EndOffset })
	run := known.Segments[from:to]
	expiredMs, filtered := c.GetExpiredMs()[known.ID]
	filtered = filtered && known.PendingExpiry().Overlaps(seg.BaseOffset, seg.EndOffset)
	if len(run) == 1 && run[0] == seg {
		return metav1.SegmentOutcome_SEGMENT_OUTCOME_ALREADY_COMMITTED
	}
	valid := known.isWholeRun(run, &seg) && inObjects(run, c.GetSources()) && keepsTransactions(run, &seg, c.GetCompacted())
	if c.GetCompacted() {
		// A pass that started before the policy changed must not remove records that the topic now keeps.
		valid = valid && m.TopicOf(known).compacts()
	} else {
		valid = valid && (filtered || isCopy(run, &seg))
	}
	if !valid {
		return metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE
	}
	p := *known
	p.Segments = slices.Concat(known.Segments[:from], []Segment{seg}, known.Segments[to:])
	p.segmentBytes += int64(seg.SizeBytes) - int64(totalBytes(run))
	if filtered {
		p.finishExpiry(&seg, expiredMs)
	}
	m.setResized(&p)
	m.releaseSegments(run, c.GetTimeMs())
	return metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED
}

// isWholeRun reports whether seg covers exactly the offsets of run. It may omit offsets below the log start offset.
func (p *Partition) isWholeRun(run []Segment, seg *Segment) bool {
	if len(run) == 0 {
		return false
	}
	base := run[0].BaseOffset
	return run[len(run)-1].EndOffset == seg.EndOffset && seg.BaseOffset >= base && seg.BaseOffset <= max(base, p.LogStart)
}

// inObjects reports whether all segments of run are in the given objects. A lost range is in no object. Merging it would
// hide the loss from readers.
func inObjects(run []Segment, objects []string) bool {
	return !slices.ContainsFunc(run, func(s Segment) bool { return IsLost(s.Object) || s.Sealed() || !slices.Contains(objects, s.Object) })
}

// isCopy reports whether seg can hold all records of run from its own base offset on. Batches are copied byte for byte,
// so a copy that lost a batch has the wrong size. If seg omits the start of the first segment, the size of the rest of
// that segment is unknown.
func isCopy(run []Segment, seg *Segment) bool {
	if seg.BaseOffset > run[0].BaseOffset {
		return seg.SizeBytes >= totalBytes(run[1:])
	}
	maxTimestampMs := int64(math.MinInt64)
	for i := range run {
		if run[i].SizeBytes > 0 {
			maxTimestampMs = max(maxTimestampMs, run[i].MaxTimestampMs)
		}
	}
	return seg.SizeBytes == totalBytes(run) && (seg.SizeBytes == 0 || seg.MaxTimestampMs == maxTimestampMs)
}

func totalBytes(run []Segment) (bytes uint64) {
	for i := range run {
		bytes += run[i].SizeBytes
	}
	return bytes
}
