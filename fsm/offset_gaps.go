package fsm

import (
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// A recovery and a forced promotion lose the newest records, which consumers may have read. If new records got the same
// offsets, those consumers would skip them. The partition therefore continues after an offset gap:
//
//  1. The recovery or the promotion records the gap in the partition. The gap is then pending.
//  2. The shard's leader commits a segment that covers the gap and holds only a filler, so the manifest stays
//     contiguous.
//  3. The leader advances its log to the end of the gap, and only then accepts writes.
//
// No record follows a gap before its filler is in the bucket, so a later recovery resumes after the gap even without a
// metadata backup. docs/internals/adr/0070-offset-gaps.md gives the reasons.

// OffsetGap is the default and the largest number of offsets that a recovery skips. A shard
// rejects writes long before that many offsets of a partition await their upload.
const OffsetGap = 1 << 30

// PendingGapEnd returns the end of the offset gap that the manifest does not cover yet. The gap's segment starts at
// NextBase.
func (p *Partition) PendingGapEnd() (end int64, ok bool) {
	end = p.lastGapEnd()
	return end, end > p.NextBase()
}

func (p *Partition) lastGapEnd() int64 {
	if n := len(p.OffsetGaps); n > 0 {
		return p.OffsetGaps[n-1].To
	}
	return 0
}

// CountOffsets returns the number of offsets in [from, to) that are not in an offset gap.
func (p *Partition) CountOffsets(from, to int64) int64 { return p.OffsetGaps.CountMissing(from, to) }

// ReadOffset returns the offset at which a read from the given one starts. That is the log start offset if nothing but
// an offset gap lies before it, because the reader has then missed no record.
func (p *Partition) ReadOffset(offset int64) int64 {
	if offset < p.LogStart && p.OffsetGaps.Skip(offset) >= p.LogStart {
		return p.LogStart
	}
	return offset
}

// FirstLoggedOffset returns the offset from which a partition takes its records from its shard's log. The offsets
// before it end with a mirror's copy or with an offset gap, which reach the manifest first.
func (v *View) FirstLoggedOffset(p *Partition) int64 { return max(v.MirroredEnd(p), p.lastGapEnd()) }

// leaveGap records an offset gap up to end in a partition that is not in a View yet.
func (p *Partition) leaveGap(end int64) {
	var gap offsetset.Set
	gap.Add(p.NextBase(), end)
	p.OffsetGaps = p.OffsetGaps.Union(gap)
}

// copiedGaps returns the offset gaps of a mirror's source that a segment covers. They only correct counts, so a
// malformed set is ignored.
func copiedGaps(e *metav1.SegmentEntry) offsetset.Set {
	gaps, _ := offsetset.Decode(e.GetOffsetGaps())
	return gaps.Within(e.GetBaseOffset(), e.GetEndOffset())
}

// NamedLikeChangelog reports whether a topic's name has the form APPLICATION-STORE-changelog.
func (t *Topic) NamedLikeChangelog() bool {
	store, ok := strings.CutSuffix(t.Name, "-changelog")
	return ok && strings.Contains(store, "-")
}

// IsStreamsChangelog reports whether the topic is the changelog of a Kafka Streams store, which gets no offset gap.
// Kafka Streams rebuilds a store whose checkpoint is beyond the end of its changelog. With a gap, it would keep the
// lost updates in the store, and apply their input again.
//
// The name is not enough, because any other topic needs the gap. Kafka Streams sets the timestamp type of the topics
// that it creates. For the others, one of the consumer groups must have the name of the application.
func (t *Topic) IsStreamsChangelog(configKnown bool, groups []string) bool {
	if !t.NamedLikeChangelog() || configKnown && !t.hasCompactPolicy() {
		return false
	}
	store := strings.TrimSuffix(t.Name, "-changelog")
	return t.Config[ConfigTimestampType] != "" || slices.ContainsFunc(groups, func(g string) bool { return strings.HasPrefix(store, g+"-") })
}

// leaveOffsetGaps adds the offset gaps to the recovered view, which then needs FeatureLevelSafeDefaults.
func (rb *rebuild) leaveOffsetGaps(v *View) error {
	var changed []*Partition
	for t := range v.StoredTopics() {
		_, configKnown := rb.base.StoredTopic(t.UUID)
		skips := !t.Mirrored() && !t.IsStreamsChangelog(configKnown, rb.in.Groups)
		for known := range v.PartitionsOf(t) {
			p := *known
			p.OffsetGaps = p.OffsetGaps.Union(rb.filledGaps(known))
			if skips {
				p.leaveGap(p.NextBase() + rb.in.OffsetGap)
			}
			if len(p.OffsetGaps) > 0 {
				changed = append(changed, &p)
			}
		}
	}
	if len(changed) == 0 {
		return nil
	}
	for _, p := range changed {
		v.partitions = v.partitions.Set(p.ID, p)
	}
	return v.raiseRecoveredLevel(FeatureLevelSafeDefaults)
}

// filledGaps returns the offset gaps whose segments the backup does not list. No other upload of a shard has fewer
// records than offsets, and a mirror's upload lists its gaps.
func (rb *rebuild) filledGaps(p *Partition) (gaps offsetset.Set) {
	for _, s := range rb.found[p.ID] {
		own := s.copiedGaps
		if s.records == 1 && s.EndOffset-s.BaseOffset > 1 && !s.mirrored && !s.Merged() {
			own = offsetset.Set{{From: s.BaseOffset, To: s.EndOffset}}
		}
		if len(own) == 0 {
			continue
		}
		if listed, ok := p.FindSegment(s.EndOffset - 1); ok && listed.BaseOffset == s.BaseOffset && listed.EndOffset == s.EndOffset {
			gaps = gaps.Union(own)
		}
	}
	return gaps
}

// foundForcedPromotion reports whether the bucket has the offset gap of a forced promotion that the backup has missed.
func (rb *rebuild) foundForcedPromotion(v *View, mirror string) bool {
	for t := range v.MirrorTopics(mirror) {
		for p := range v.PartitionsOf(t) {
			if rb.filledGaps(p).Skip(p.promotedEnd) > p.promotedEnd {
				return true
			}
		}
	}
	return false
}

// raiseRecoveredLevel takes a recovered view that is not published yet through the switch to a feature level.
func (v *View) raiseRecoveredLevel(level uint32) error {
	if v.featureLevel >= level {
		return nil
	}
	v.securityModeUnknown = !v.HasSecurityMode()
	result, err := applyTo(v, v.FeatureLevelCommand(level))
	if r := result.GetRejection(); r != nil {
		return fmt.Errorf("raise the feature level to %d: %s", level, r.GetMessage())
	}
	return err
}
