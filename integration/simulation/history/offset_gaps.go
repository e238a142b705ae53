package history

import (
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// A recovery leaves an offset gap in each partition. The checks of a log expect consecutive offsets, so a history
// subtracts the gaps from the offsets that it records for them. The violations of those checks show the reduced
// offsets.

// misplacedRecord is a record that was seen inside an offset gap.
type misplacedRecord struct {
	partition Partition
	offset    int64
}

// AddOffsetGap records an offset gap in a history that continues across a recovery, because all of its writes are
// durable. Call it before a client can learn an offset after the gap.
func (h *History) AddOffsetGap(p Partition, from, to int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.gaps == nil {
		h.gaps = make(map[Partition]offsetset.Set)
	}
	h.gaps[p] = h.gaps[p].Union(offsetset.Set{{From: from, To: to}})
}

// withoutGapsLocked returns an offset minus the gaps before it.
func (h *History) withoutGapsLocked(p Partition, offset int64) int64 {
	return min(offset, h.gaps[p].CountMissing(0, offset))
}

// recordOffsetLocked is like withoutGapsLocked for the offset of a record, which must not be in a gap.
func (h *History) recordOffsetLocked(p Partition, offset int64) int64 {
	if h.gaps[p].Skip(offset) > offset {
		h.misplaced = append(h.misplaced, misplacedRecord{p, offset})
	}
	return h.withoutGapsLocked(p, offset)
}

// recordsLocked returns a copy of the records with their offsets from recordOffsetLocked.
func (h *History) recordsLocked(p Partition, records []Record) []Record {
	records = slices.Clone(records)
	for i := range records {
		records[i].Offset = h.recordOffsetLocked(p, records[i].Offset)
	}
	return records
}

// endsWithoutGapsLocked applies withoutGapsLocked to the end of each partition.
func (h *History) endsWithoutGapsLocked(ends map[Partition]int64) map[Partition]int64 {
	ends = maps.Clone(ends)
	for p, end := range ends {
		ends[p] = h.withoutGapsLocked(p, end)
	}
	return ends
}

// checkOffsetGaps checks that no offset of a lost record is assigned again. A gap must cover all such offsets that a
// client has learned, and no record may appear in it.
func (c *checker) checkOffsetGaps() {
	for _, r := range c.h.misplaced {
		c.report(Reused, r.partition, "offset %d has a record, but is in an offset gap", r.offset)
	}
	r := c.h.recovery
	if r == nil || r.Gaps == nil {
		return
	}
	// The values count the offsets from the recovered end up to the last one that a client has learned.
	lost := make(map[Partition]int64)
	ends := c.h.endsWithoutGapsLocked(r.Ends)
	for p, l := range (&checker{h: c.h, counts: make(map[violationKey]int)}).logs() { // checkRecords reports the violations.
		for offset := range l.values {
			lost[p] = max(lost[p], offset+1-ends[p])
		}
	}
	for _, t := range c.h.txns.transactions {
		for _, w := range t.writes {
			lost[w.Partition] = max(lost[w.Partition], w.offset+1-r.Ends[w.Partition])
		}
	}
	for _, p := range sortedPartitions(r.Ends) {
		if skipped := skippedAt(r.Gaps[p], r.Ends[p]); skipped < lost[p] {
			c.report(Reused, p, "the recovery has lost %d offsets from offset %d, but skips only %d", lost[p], r.Ends[p], skipped)
		}
	}
}

func skippedAt(gaps offsetset.Set, offset int64) int64 { return gaps.Skip(offset) - offset }
