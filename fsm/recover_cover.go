package fsm

import (
	"cmp"
	"path"
	"slices"

	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// candidate is a segment that a recovery may put into the manifest of a partition.
type candidate struct {
	Segment

	// epoch is the recovery epoch in which the segment was written. It is unset if listed is true.
	epoch string
	// records, logStart and compactedMs come from the footer. Without a footer, records is the number of offsets.
	records, logStart, compactedMs int64
	// uncommitted is the number of offsets before the segment that were still being uploaded when it was written.
	uncommitted int64
	// copiedGaps holds the offset gaps that a mirror has copied with the segment.
	copiedGaps offsetset.Set
	// listed means that the backup lists the segment, or the segment of which this one is a copy.
	listed bool
	// missing means that the segment cannot be read. It stays in the manifest unless another one has its records.
	missing bool
	// doubtful means that a later recovery epoch may have reassigned the segment's offsets.
	doubtful bool
	// outdated means that the segment was written before the last known compaction pass finished.
	outdated bool
	// mirrored means that a mirror wrote the segment. It is unset if the backup lists the segment.
	mirrored bool
	// rejected means that the backup has the segment's object, because the manifest had rejected the segment.
	rejected bool
	// formerlySealed means that a lost page may have listed the segment.
	formerlySealed bool
}

// The criteria by which covers are compared, most important first. Lower values are better.
const (
	// costLastGapEnd is the end offset of the last gap. The manifest of the lost cluster had no gaps from its log start
	// offset on, so if no object was lost, the best cover has gaps only among deleted records. The number of lost offsets
	// alone would give up a few retained records for a longer range of deleted ones.
	costLastGapEnd = iota
	costLostOffsets
	// An outdated segment may have an old value of a key whose tombstone has since been removed from a later segment.
	// Segments that are not outdated have no such values. Among outdated ones, those that the last pass wrote or left
	// alone have none either, and they are the ones with the fewest records.
	costOutdatedOffsets
	costOutdatedRecords
	// Most doubtful segments are valid, and avoiding one is no reason to take an orphan with old values. An upload whose
	// offsets were reassigned does not win by the criteria above, because it has a record at every offset.
	costDoubtfulOffsets
	// The cluster has accepted every listed segment, and an upload has all of its records. A merged segment may be an
	// orphan that the cluster has rejected, for example because the topic was no longer to be compacted.
	costUnlistedOffsets
	costMergedOffsets
	costRemovedRecords
	numCosts
)

type cost [numCosts]int64

// withGap returns the cost after prepending a range of lost offsets.
func (c cost) withGap(from, to int64) cost {
	c[costLastGapEnd] = max(c[costLastGapEnd], to)
	c[costLostOffsets] += to - from
	return c
}

// with returns the cost after prepending the offsets of s that start at from. No segment of the lost cluster started
// below purgedTo.
func (c cost) with(s *candidate, from, purgedTo int64) cost {
	if s.missing {
		return c.withGap(from, s.EndOffset)
	}
	offsets := s.EndOffset - from
	if s.doubtful {
		c[costDoubtfulOffsets] += offsets
	}
	if s.outdated {
		c[costOutdatedOffsets] += offsets
		// It is unknown how many of the records are below from. The estimate keeps a segment cheaper than those from
		// which it was compacted, whether they were several or started at an offset that has since been purged.
		c[costOutdatedRecords] += s.records - (from - max(s.BaseOffset, purgedTo))
	}
	if !s.listed {
		c[costUnlistedOffsets] += offsets
		if s.Merged() {
			c[costMergedOffsets] += offsets
			c[costRemovedRecords] += s.EndOffset - s.BaseOffset - s.records
		}
	}
	return c
}

// cover returns the best sequence of disjoint candidates for the offsets between from and to. Only the first one may
// start below from. Candidates overlap, because merges copy records and because two leaders may upload the same
// records.
//
// This is a shortest path search. The boundaries of the candidates are the vertices, and the edges are the candidates
// and the gaps between adjacent vertices. All edges lead forward, so one backward pass finds the best path. Of two
// candidates with the same offsets and cost, cover picks the newer one, which may be the repaired copy of the other.
func cover(from, to int64, candidates []*candidate) []*candidate {
	start := func(s *candidate) int64 { return max(s.BaseOffset, from) }
	offsets := []int64{from, max(from, to)}
	var usable []*candidate
	var purgedTo int64
	for _, s := range candidates {
		if s.BaseOffset <= s.logStart {
			purgedTo = max(purgedTo, s.BaseOffset)
		}
		if s.EndOffset > start(s) {
			usable = append(usable, s)
			offsets = append(offsets, start(s), s.EndOffset)
		}
	}
	slices.Sort(offsets)
	offsets = slices.Compact(offsets)
	slices.SortFunc(usable, func(a, b *candidate) int {
		return cmp.Or(cmp.Compare(start(a), start(b)), cmp.Compare(b.EndOffset, a.EndOffset), compareAge(b.Object, a.Object))
	})
	// best[i] is the lowest cost from offsets[i] on. choice[i] is the candidate to pick there, or nil for a gap.
	best, choice := make([]cost, len(offsets)), make([]*candidate, len(offsets))
	next := len(usable) - 1
	for i := len(offsets) - 2; i >= 0; i-- {
		best[i] = best[i+1].withGap(offsets[i], offsets[i+1])
		best[i][costUnlistedOffsets] += offsets[i+1] - offsets[i]
		for ; next >= 0 && start(usable[next]) == offsets[i]; next-- {
			end, _ := slices.BinarySearch(offsets, usable[next].EndOffset)
			if c := best[end].with(usable[next], offsets[i], purgedTo); slices.Compare(c[:], best[i][:]) <= 0 {
				best[i], choice[i] = c, usable[next]
			}
		}
	}
	var chosen []*candidate
	for i := 0; i < len(offsets)-1; {
		if choice[i] == nil {
			i++
			continue
		}
		chosen = append(chosen, choice[i])
		i, _ = slices.BinarySearch(offsets, choice[i].EndOffset)
	}
	return chosen
}

// compareAge orders object names from oldest to newest. A name ends in a ULID, which sorts by creation time. The
// directory part of the name includes a hash and says nothing about age.
func compareAge(a, b string) int {
	return cmp.Or(cmp.Compare(path.Base(a), path.Base(b)), cmp.Compare(a, b))
}
