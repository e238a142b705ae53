package fsm

import (
	"maps"
	"slices"
)

// RecoveryReport describes the outcome of a recovery.
type RecoveryReport struct {
	RecoveryID string
	Topics     []RecoveredTopic
	// Replaced names the topics that are not recovered, because they were deleted and then recreated under the same name.
	Replaced []string
	// DeletedSegments counts the segments of deleted topics that were found in objects that the backup does not list.
	DeletedSegments int
	// Skipped lists the objects that the recovery could not use.
	Skipped []SkippedObject
	// Trash describes the topics that are recovered into the trash. Topics omits them.
	Trash []RecoveredTopic
	// Restored names the topics that leave the trash, because their objects show that they had been restored.
	Restored []string
	// PausedMirrors names the mirrors that the recovery has paused.
	PausedMirrors []string
	// BackupOutdated means that the cluster has outlived the backup by more than the usual minute. Later backups have
	// failed, or are corrupt or missing.
	BackupOutdated bool
	// RetentionPauseMs is how long retention by time would pause if the nodes started now.
	RetentionPauseMs int64
}

// RecoveredTopic describes a recovered topic.
type RecoveredTopic struct {
	Name       string
	UUID       [16]byte
	Partitions []RecoveredPartition
	// ConfigUnknown means that the backup has missed the creation or a restore of the topic. It has unlimited
	// retention, and lacks any new, empty partitions above the highest partition that was found.
	ConfigUnknown bool
	// LiftedLimits holds the retention limits of an outdated backup. The topic has unlimited retention instead.
	LiftedLimits map[string]string
}

// RecoveredPartition describes a recovered partition.
type RecoveredPartition struct {
	Number int32
	ID     uint64
	// LogStart is the log start offset, and End is the recovered end.
	LogStart, End int64
	// OffsetGap is the number of offsets that the partition skips after End.
	OffsetGap int64
	// Records is the number of readable offsets. In a compacted partition, it is an upper bound for the number of records.
	Records int64
	// Compacted means that compaction may have removed records.
	Compacted bool
	Gaps      []RecoveredGap
}

// RecoveredGap is a range of offsets whose records cannot be read.
type RecoveredGap struct {
	From, To int64
	// Object names the object that should contain the records. It is empty if that is unknown.
	Object string
	Reason string
	// Undecided is the number of offsets before From that may belong to transactions whose outcome is in the gap.
	Undecided int64
	// Skipped is the number of its offsets that are in offset gaps, and so never had records.
	Skipped int64
}

// SkippedObject is an object that the recovery could not use.
type SkippedObject struct {
	Name, Reason string
}

// Records returns how many records can be read in all live topics. It is an upper bound if a partition is compacted.
func (r *RecoveryReport) Records() int64 {
	var n int64
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			n += p.Records
		}
	}
	return n
}

// LostRecords returns how many offsets are in gaps, including those in the trash.
func (r *RecoveryReport) LostRecords() int64 {
	var n int64
	for _, t := range slices.Concat(r.Topics, r.Trash) {
		for _, p := range t.Partitions {
			for _, g := range p.Gaps {
				n += g.To - g.From - g.Skipped
			}
		}
	}
	return n
}

// Missing returns the sorted names of the objects that hold retained records according to the backup, but are missing
// from the bucket or are known to be corrupt.
func (r *RecoveryReport) Missing() []string {
	names := make(map[string]bool)
	for _, t := range slices.Concat(r.Topics, r.Trash) {
		for _, p := range t.Partitions {
			for _, g := range p.Gaps {
				if g.Object != "" {
					names[g.Object] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}

func (r *RecoveryReport) skip(o *FoundObject, reason string) {
	if o.Err != nil {
		reason += ": " + o.Err.Error()
	}
	r.Skipped = append(r.Skipped, SkippedObject{Name: o.Name, Reason: reason})
}

// report completes the report with the record counts and gaps of the rebuilt view.
func (rb *rebuild) report(v *View) *RecoveryReport {
	for t := range v.Topics() {
		rb.result.Topics = append(rb.result.Topics, rb.describe(v, t))
	}
	for t := range v.Trash() {
		rb.result.Trash = append(rb.result.Trash, rb.describe(v, t))
	}
	return rb.result
}

func (rb *rebuild) describe(v *View, t *Topic) RecoveredTopic {
	saved, known := rb.base.StoredTopic(t.UUID)
	rt := RecoveredTopic{Name: t.Name, UUID: t.UUID, ConfigUnknown: !known || saved.RestoreID != t.RestoreID}
	rt.LiftedLimits = rb.liftedLimits[t.UUID]
	for _, id := range t.PartitionIDs {
		p, _ := v.Partition(id)
		rp := RecoveredPartition{Number: p.Number, ID: id, LogStart: p.LogStart, End: p.NextBase(), Gaps: rb.gaps(p)}
		rp.Compacted = p.CompactedMs > 0 || t.compacts() || p.Expiry != nil || slices.ContainsFunc(rb.found[id], func(s *candidate) bool {
			return s.records < p.CountOffsets(s.BaseOffset, s.EndOffset)
		})
		rp.OffsetGap, rp.Records = max(p.lastGapEnd()-rp.End, 0), p.CountOffsets(rp.LogStart, rp.End)
		for _, g := range rp.Gaps {
			rp.Records -= g.To - g.From - g.Skipped
		}
		rt.Partitions = append(rt.Partitions, rp)
	}
	return rt
}

// gaps returns the offset ranges of a partition that cannot be read.
func (rb *rebuild) gaps(p *Partition) []RecoveredGap {
	var gaps []RecoveredGap
	for i := range p.Segments {
		s := &p.Segments[i]
		g := RecoveredGap{From: max(s.BaseOffset, p.LogStart), To: s.EndOffset, Object: s.Object, Reason: rb.segmentDefect(p, i)}
		if IsLost(s.Object) {
			if g.Object = rb.missingListedObject(p.ID, g.From, g.To); g.Object != "" {
				g.Reason = rb.defect(g.Object)
			} else if ref, ok := rb.lostReferenceAt(p.ID, g.From); ok {
				g.Object, g.Reason = ref.Object, "no object contains these offsets, and the page that located them is corrupt or missing"
			}
		}
		if g.Reason != "" {
			g.Undecided, g.Skipped = p.undecidedBefore(i), p.OffsetGaps.Within(g.From, g.To).Count()
			gaps = append(gaps, g)
		}
	}
	return gaps
}

// missingListedObject returns an object that the backup lists for some of the given offsets and that cannot be read, or
// "" if there is none. A placeholder stands for such an object if a merged segment has replaced only a part of it.
func (rb *rebuild) missingListedObject(partitionID uint64, from, to int64) string {
	p, known := rb.base.Partition(partitionID)
	if !known {
		return ""
	}
	for s, ok := p.FindSegment(from); ok && s.BaseOffset < to; s, ok = p.FindSegment(s.EndOffset) {
		if !IsLost(s.Object) && rb.defect(s.Object) != "" {
			return s.Object
		}
	}
	return ""
}
