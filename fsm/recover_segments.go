package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"
)

// rebuildPartitions rebuilds the manifest of each partition that has segments in objects that the backup does not know.
func (rb *rebuild) rebuildPartitions() error {
	for id, found := range rb.found {
		p, ok := rb.partitions[id]
		if !ok { // Another partition has the same partition number.
			rb.keepAll(found)
			continue
		}
		if err := rb.rebuildPartition(p, found); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(rb.rejected)) {
		rb.result.skip(rb.stored[name], rb.rejected[name])
	}
	return nil
}

// rebuildPartition chooses a partition's segments from those that the backup lists and those that were found.
func (rb *rebuild) rebuildPartition(p *Partition, found []*candidate) error {
	found = dropSuperseded(found, rb.in.Epochs, func(s *candidate) { rb.reject(s, "its offsets were reassigned after a later recovery") })
	found = rb.dropUnderReferences(p, rb.dropMirroredOrphans(p, found))
	listed := rb.listedCandidates(p)
	usable, corrupt := adoptRepairs(listed, found, rb.base.recoveryID)
	all := slices.DeleteFunc(slices.Concat(listed, usable, corrupt), func(s *candidate) bool { return s.Sealed() })
	usable = dropLostRaces(usable, p.UploadedEnd)
	for _, s := range usable { // Even a stranded upload proves a deletion.
		p.LogStart = max(p.LogStart, s.logStart)
	}
	usable = rb.dropStranded(p, usable)

	// There is no way to tell whether earlier records were lost or deleted if the janitor has seen a newer backup, or if
	// the footers do not prove deletions yet.
	mayBeDeleted := rb.in.Base == nil || rb.in.BaseOutdated || rb.base.featureLevel < FeatureLevelHistory
	if _, known := rb.base.Partition(p.ID); !known && mayBeDeleted && len(usable) > 0 {
		oldest := slices.MinFunc(usable, func(a, b *candidate) int { return cmp.Compare(a.BaseOffset, b.BaseOffset) })
		p.LogStart = max(p.LogStart, oldest.BaseOffset)
	}
	for _, s := range usable {
		p.UploadedEnd = max(p.UploadedEnd, s.EndOffset)
	}
	usable, stale := followCompaction(p, listed, usable)
	chosen := cover(p.LogStart, p.UploadedEnd, slices.Concat(listed, usable))
	if slices.ContainsFunc(chosen, func(s *candidate) bool { return !s.listed && s.BaseOffset < p.CompactedEnd }) {
		// The progress was recorded for other segments. The next pass starts over, and tombstones wait a full period.
		p.CompactedEnd, p.Tombstones = 0, Tombstones{}
	}
	rb.abandonAtEarlierRecoveries(chosen)
	rb.releaseTrimmedReferences(p)
	p.Segments = rb.withPlaceholders(p, chosen)
	p.repeatExpiry(rb.in.TimeMs)

	gaps := rb.gaps(p)
	for _, s := range stale {
		if overlapsGap(gaps, &s.Segment) {
			rb.reject(s, "it predates a compaction, so it may have values of keys that were deleted")
		}
	}
	rb.releaseUnchosen(p, all, gaps)
	return fillLostTimestamps(p)
}

// listedCandidates returns the segments that the backup lists for a partition.
func (rb *rebuild) listedCandidates(p *Partition) []*candidate {
	listed := make([]*candidate, len(p.Segments))
	for i, s := range p.Segments {
		records, ok := rb.listedRecords[listedKey{s.Object, p.ID}]
		if !ok {
			records = s.EndOffset - s.BaseOffset
		}
		// A reference stays even if its page is missing, because it alone keeps its objects from being deleted.
		missing := !s.Sealed() && rb.defect(s.Object) != ""
		listed[i] = &candidate{Segment: s, records: records, compactedMs: p.CompactedMs, listed: true, missing: missing}
	}
	return listed
}

// adoptRepairs replaces listed segments with repaired copies that were written after the backup. A repaired copy has the
// same recovery epoch, offsets and size, and is in a newer object. It returns the other found segments, and the listed
// segments that were replaced.
func adoptRepairs(listed, found []*candidate, epoch string) (rest, replaced []*candidate) {
	for _, f := range found {
		k, ok := slices.BinarySearchFunc(listed, f.BaseOffset, func(s *candidate, base int64) int { return cmp.Compare(s.BaseOffset, base) })
		if !ok || f.epoch != epoch || !isRepairOf(&f.Segment, &listed[k].Segment) {
			rest = append(rest, f)
			continue
		}
		replaced = append(replaced, listed[k])
		f.listed, f.compactedMs = true, max(f.compactedMs, listed[k].compactedMs)
		listed[k] = f
	}
	return rest, replaced
}

func isRepairOf(s, old *Segment) bool {
	return s.EndOffset == old.EndOffset && s.SizeBytes == old.SizeBytes && s.Merged() == old.Merged() &&
		!IsLost(old.Object) && compareAge(s.Object, old.Object) > 0
}

// dropSuperseded returns the segments that no later recovery epoch has superseded, and calls onDropped with every other
// segment. A segment is superseded if it extends past the offset at which a later epoch resumed. All segments of the
// newest epoch are kept. There is more than one epoch only if the backups of the later epochs are corrupt.
//
// The next epoch resumed at or below each later upload. A merged segment may consist of records from earlier epochs, so
// its upload times decide what it proves. If it has records from both sides of the recovery, the epoch resumed somewhere
// inside it, and the older segments that overlap it are doubtful.
func dropSuperseded(found []*candidate, epochs []string, onDropped func(*candidate)) []*candidate {
	slices.SortStableFunc(found, func(a, b *candidate) int { return cmp.Compare(b.epoch, a.epoch) })
	kept := make([]*candidate, 0, len(found))
	for i := 0; i < len(found); {
		epoch := found[i].epoch
		earliest, latest := resumedBetween(found[:i], epoch, epochs)
		for ; i < len(found) && found[i].epoch == epoch; i++ {
			if s := found[i]; s.EndOffset > latest {
				onDropped(s)
			} else {
				s.doubtful = s.EndOffset > earliest
				kept = append(kept, s)
			}
		}
	}
	return kept
}

// resumedBetween returns bounds for the offset at which the successor of an epoch resumed, given the segments of all
// later epochs. The successor itself may have no segments left.
func resumedBetween(later []*candidate, epoch string, epochs []string) (earliest, latest int64) {
	nextMs := int64(math.MaxInt64)
	for _, e := range epochs {
		if e > epoch {
			nextMs = min(nextMs, ulidMs(e))
		}
	}
	earliest, latest = math.MaxInt64, math.MaxInt64
	for _, s := range later {
		switch {
		case !s.Merged() || s.FirstUploadMs >= nextMs:
			earliest, latest = min(earliest, s.BaseOffset-s.uncommitted), min(latest, s.BaseOffset-s.uncommitted)
		case s.LastUploadMs >= nextMs:
			earliest, latest = min(earliest, s.BaseOffset), min(latest, s.EndOffset-1)
		}
	}
	return earliest, latest
}

// dropLostRaces removes the uploads that were never committed, because they span an offset at which a committed segment
// ended. The end of the backup's manifest and the end of any merged segment are such offsets. The log start offset is
// not, because a deletion may end inside an upload.
func dropLostRaces(found []*candidate, backupEnd int64) []*candidate {
	ends := []int64{backupEnd}
	for _, s := range found {
		if s.Merged() {
			ends = append(ends, s.EndOffset)
		}
	}
	slices.Sort(ends)
	return slices.DeleteFunc(found, func(s *candidate) bool {
		i := sort.Search(len(ends), func(i int) bool { return ends[i] > s.BaseOffset })
		return !s.Merged() && i < len(ends) && ends[i] < s.EndOffset
	})
}

// followCompaction advances p.CompactedMs to the last pass that a footer mentions, and flags the candidates that
// predate that pass. It also separates the found segments that are stale: the backup proves that a later pass has
// covered their offsets. They are not used even to fill a gap, because they could bring back deleted keys.
func followCompaction(p *Partition, listed, found []*candidate) (usable, stale []*candidate) {
	for _, s := range found {
		switch {
		case s.formerlySealed: // The pass may have written it, or have left it alone.
			usable = append(usable, s)
		case s.compactedMs < p.CompactedMs && s.BaseOffset < p.CompactedEnd:
			stale = append(stale, s)
		default:
			s.compactedMs = max(s.compactedMs, p.CompactedMs)
			usable = append(usable, s)
		}
	}
	all := slices.Concat(listed, usable)
	for _, s := range all {
		p.CompactedMs = max(p.CompactedMs, s.compactedMs)
	}
	for _, s := range all {
		s.outdated = s.compactedMs < p.CompactedMs
	}
	return usable, stale
}

// withPlaceholders returns the chosen segments of a partition, with a placeholder for each range that they leave out.
func (rb *rebuild) withPlaceholders(p *Partition, chosen []*candidate) []Segment {
	var segments []Segment
	next := p.LogStart
	skipTo := func(offset int64) {
		if next < offset {
			segments = append(segments, Segment{Object: LostObject(rb.in.ClusterID, p.ID, next, offset), BaseOffset: next, EndOffset: offset})
		}
	}
	for _, s := range chosen {
		skipTo(s.BaseOffset)
		segments, next = append(segments, s.Segment), s.EndOffset
	}
	skipTo(p.UploadedEnd)
	return segments
}

// fillLostTimestamps gives each lost range the timestamp of the preceding segment, so that a search by timestamp never
// lands in the lost range. The function also validates the bounds of each segment.
func fillLostTimestamps(p *Partition) error {
	for i := range p.Segments {
		s := &p.Segments[i]
		if IsLost(s.Object) && i > 0 {
			s.MaxTimestampMs = p.Segments[i-1].MaxTimestampMs
		}
		if s.EndOffset <= s.BaseOffset || s.SizeBytes > s.maxBytes() {
			return fmt.Errorf("partition id %d: object %s has an invalid segment of %d bytes with offsets %d to %d",
				p.ID, s.Object, s.SizeBytes, s.BaseOffset, s.EndOffset)
		}
	}
	return nil
}
