package fsm

import (
	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).commitSegments, commandRules{})
	declare((*mutation).trimPartition, commandRules{})
}

// maxSegmentBytes limits the size of a segment so that sums of sizes cannot overflow. It is far above the size of any
// upload.
const maxSegmentBytes = 1 << 40

// maxBytes returns the limit on the size of a segment or a page reference.
func (s *Segment) maxBytes() uint64 {
	if s.Sealed() {
		return MaxPageEntries * maxSegmentBytes
	}
	return maxSegmentBytes
}

// validateSegments checks the segments of a new object. Only a merge may write a segment without bytes.
func validateSegments(segments []*metav1.SegmentEntry, objectBytes uint64) *Rejection {
	if len(segments) == 0 {
		return invalid("segments", "must not be empty")
	}
	seen := make(map[uint64]bool, len(segments))
	for i, e := range segments {
		if seen[e.GetPartitionId()] {
			return invalid("segments", "segment %d repeats partition id %d; an object can have only one segment per partition", i, e.GetPartitionId())
		}
		seen[e.GetPartitionId()] = true
		end := e.GetPosition() + e.GetSizeBytes()
		indexEnd := e.GetIndexPosition() + e.GetIndexBytes()
		switch {
		case e.GetBaseOffset() < 0 || e.GetEndOffset() <= e.GetBaseOffset():
			return invalid("segments", "segment %d has an invalid offset range %d to %d", i, e.GetBaseOffset(), e.GetEndOffset())
		case e.GetSizeBytes() == 0 && e.GetLastUploadMs() == 0 || e.GetSizeBytes() > maxSegmentBytes ||
			end < e.GetPosition() || end > objectBytes:
			return invalid("segments", "segment %d lies outside its object", i)
		case indexEnd < e.GetIndexPosition() || indexEnd > objectBytes:
			return invalid("segments", "the index of segment %d lies outside its object", i)
		case !newSegmentTransactions(e.GetTransactions()).fits(e.GetEndOffset()):
			return invalid("segments", "segment %d describes transactions outside its offsets", i)
		}
	}
	return nil
}

// commitSegments adds the segments of an object to the manifest. Each segment has its own outcome. A segment that does
// not start at its partition's NextBase is rejected without affecting the others.
func (m *mutation) commitSegments(c *metav1.CommitSegments) *Rejection {
	return m.commitObject("object", c.GetObject(), c.GetObjectBytes(), c, c.GetTimeMs(), func(e *metav1.SegmentEntry) metav1.SegmentOutcome {
		return m.commitSegment(c.GetObject(), c.GetShard(), e)
	})
}

// objectCommit is a command that adds an object to the manifest.
type objectCommit interface {
	GetSegments() []*metav1.SegmentEntry
	GetCheckedIndex() uint64
}

// commitObject validates an object and its segments, calls commit for each segment, and records the object with a
// reference for each segment that was committed.
func (m *mutation) commitObject(
	field, name string, bytes uint64, c objectCommit, nowMs int64,
	commit func(*metav1.SegmentEntry) metav1.SegmentOutcome,
) *Rejection {
	if r := validateString(field, name, true); r != nil {
		return r
	}
	segments := c.GetSegments()
	if r := validateSegments(segments, bytes); r != nil {
		return r
	}
	if r := m.checkNeverMarked(field, name, c.GetCheckedIndex()); r != nil {
		return r
	}
	if r := m.checkOpen(field, name); r != nil {
		return r
	}
	o, _ := m.objects.Get(name)
	o.bytes = max(o.bytes, bytes)
	outcomes := make([]metav1.SegmentOutcome, 0, len(segments))
	for _, e := range segments {
		outcome := commit(e)
		switch outcome {
		case metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED:
			o.live++
		case metav1.SegmentOutcome_SEGMENT_OUTCOME_ALREADY_COMMITTED:
		default:
			o = m.withDeadBytes(o, nowMs)
		}
		outcomes = append(outcomes, outcome)
	}
	m.setObject(name, o)
	m.result.Segments = outcomes
	return nil
}

func (m *mutation) commitSegment(object string, shard uint32, e *metav1.SegmentEntry) metav1.SegmentOutcome {
	known, ok := m.Partition(e.GetPartitionId())
	if !ok || known.Shard != shard {
		return metav1.SegmentOutcome_SEGMENT_OUTCOME_NO_PARTITION
	}
	seg := newSegment(object, e)
	if seg.BaseOffset != known.NextBase() {
		if listed, ok := known.FindSegment(seg.BaseOffset); ok && *listed == seg {
			return metav1.SegmentOutcome_SEGMENT_OUTCOME_ALREADY_COMMITTED
		}
		return metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE
	}
	if !m.acceptsWriter(known, e.GetMirrored()) {
		return metav1.SegmentOutcome_SEGMENT_OUTCOME_WRONG_WRITER
	}
	p := *known
	p.Segments = append(p.Segments, seg)
	p.UploadedEnd = seg.EndOffset
	if gaps := copiedGaps(e); len(gaps) > 0 && m.featureLevel >= FeatureLevelSafeDefaults {
		p.OffsetGaps = p.OffsetGaps.Union(gaps)
	}
	p.segmentBytes += int64(seg.SizeBytes)
	m.setResized(&p)
	return metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED
}

// trimPartition advances the log start offset and releases the segments that lie entirely below it.
func (m *mutation) trimPartition(c *metav1.TrimPartition) *Rejection {
	known, ok := m.OpenPartition(c.GetPartitionId())
	if !ok {
		return reject(reason.PartitionNotFound, "partition id %d does not exist", c.GetPartitionId())
	}
	start := c.GetLogStartOffset()
	if start < 0 {
		return invalid("log_start_offset", "got %d; must not be negative", start)
	}
	if c.GetRequested() && !m.Protected(m.TopicOf(known)) {
		m.noteTrim(known, start, c.GetBeforeMs())
	}
	if start <= known.LogStart {
		return nil
	}
	if r := m.checkRequestedTrim(known, c); r != nil {
		return r
	}
	if r := m.checkMirroredTrim(known, c); r != nil {
		return r
	}
	p := *known
	p.LogStart = start
	p.trimExpiry()
	m.releaseTrimmed(&p, c.GetTimeMs())
	m.setResized(&p)
	return nil
}

// releaseTrimmed removes the segments below the log start offset from a partition that is not in a View yet. If that
// offset is inside a page reference, the rest of the work waits until the reference is unsealed.
func (m *mutation) releaseTrimmed(p *Partition, nowMs int64) {
	n := p.SegmentIndex(p.LogStart)
	p.segmentBytes -= int64(totalBytes(p.Segments[:n]))
	m.releaseSegments(p.Segments[:n], nowMs)
	m.enqueue(p.ID, p.Segments[:n], nowMs)
	p.Segments, p.trimmedMs = p.Segments[n:], 0
	switch {
	case len(p.Segments) == 0:
		p.Segments = nil
	case p.Segments[0].BaseOffset >= p.LogStart:
	case p.Segments[0].Sealed():
		p.trimmedMs = nowMs
	default:
		o, _ := m.objects.Get(p.Segments[0].Object)
		m.setObject(p.Segments[0].Object, m.withDeadBytes(o, nowMs))
	}
}
