package fsm

import (
	"errors"
	"math"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).expireRecords, commandRules{level: FeatureLevelSafeDefaults})
}

// A trim cannot pass a record that a queue keeps. Retention deletes the other records behind it in two steps:
//
//  1. ExpireRecords adds their offsets to the partition's Expiry. That is as final as a trim. It is ordered with the
//     saves, resets and subscriptions of queues, so it cannot delete a record that a redrive has revived.
//  2. The shard's leader rewrites the segments without them. It needs to know nothing about queues.
//
// docs/internals/adr/0076-expiry-behind-waiting-jobs.md gives the reasons.

// maxPendingRanges limits Expiry.Pending. Joining its ranges only causes needless rewrites.
const maxPendingRanges = 4096

// Expiry describes the records that retention has deleted above the log start offset of a partition.
type Expiry struct {
	// Offsets holds the deleted offsets, which only a trim removes from it. LastMs rises whenever it grows.
	Offsets offsetset.Set
	LastMs  int64
	// Pending overlaps each segment that may still have deleted records. It has not been empty since PendingSinceMs.
	Pending        offsetset.Set
	PendingSinceMs int64
}

// Expired returns the offsets that retention has deleted behind a record that a queue keeps. Readers may still get
// their records until the segments are rewritten.
func (p *Partition) Expired() offsetset.Set {
	if p.Expiry == nil {
		return nil
	}
	return p.Expiry.Offsets
}

// PendingExpiry returns Expiry.Pending, or nil.
func (p *Partition) PendingExpiry() offsetset.Set {
	if p.Expiry == nil {
		return nil
	}
	return p.Expiry.Pending
}

// IsDeleted reports whether a trim or retention has deleted an offset.
func (p *Partition) IsDeleted(offset int64) bool {
	return offset < p.LogStart || p.Expired().Contains(offset)
}

// FilteredEnd returns the offset below which compaction or retention has removed single records. Readers must not use
// the local logs there, which still have those records.
func (p *Partition) FilteredEnd() int64 { return max(p.CompactedEnd, p.Expired().End()) }

// EmptyOffsets returns the offset gaps and the expired offsets, which a consumer passes without a record.
func (p *Partition) EmptyOffsets() offsetset.Set {
	if len(p.OffsetGaps) == 0 {
		return p.Expired()
	}
	return p.OffsetGaps.Union(p.Expired())
}

// UnsettledFrom returns the offsets from the given one on that are not known to be settled.
func (s *ShareStart) UnsettledFrom(offset int64) offsetset.Set {
	return offsetset.Set{{From: offset, To: math.MaxInt64}}.Without(s.Settled())
}

func (m *mutation) expireRecords(c *metav1.ExpireRecords) *Rejection {
	known, ok := m.OpenPartition(c.GetPartitionId())
	if !ok {
		return reject(reason.PartitionNotFound, "partition id %d does not exist", c.GetPartitionId())
	}
	offsets, err := offsetset.Decode(c.GetOffsets())
	if err != nil {
		return invalid("offsets", "%s", err)
	}
	offsets = offsets.Within(known.LogStart, known.StableEnd()).Without(known.Expired())
	for _, g := range m.shareGroups.All() {
		switch start, ok := g.Start(known); {
		case ok && start.Generation > c.GetShareGeneration():
			offsets = offsets.Without(start.UnsettledFrom(0))
		case ok && start.Retains:
			offsets = offsets.Without(start.UnsettledFrom(start.RetainFrom))
		}
	}
	all := known.Expired().Union(offsets)
	for len(offsets) > 0 && !fitsEncoding(all) { // The rest expires once the ranges have grown together.
		offsets = offsets[:len(offsets)/2]
		all = known.Expired().Union(offsets)
	}
	if len(offsets) == 0 {
		return nil
	}
	p, e := *known, Expiry{}
	if known.Expiry != nil {
		e = *known.Expiry
	}
	e.Offsets, e.LastMs = all, max(e.LastMs+1, c.GetTimeMs())
	p.setExpiry(e, e.Pending.Union(offsets), c.GetTimeMs())
	m.partitions = m.partitions.Set(p.ID, &p)
	return nil
}

// fitsEncoding reports whether a snapshot can hold all offsets of a set.
func fitsEncoding(s offsetset.Set) bool {
	encoded, _ := offsetset.Decode(s.Encode()) // An encoded set is well-formed.
	return len(encoded) == len(s)
}

// setExpiry stores e with the given pending offsets in a partition that is not in a View yet.
func (p *Partition) setExpiry(e Expiry, pending offsetset.Set, nowMs int64) {
	if e.Offsets = e.Offsets.Within(p.LogStart, math.MaxInt64); len(e.Offsets) == 0 {
		p.Expiry = nil
		return
	}
	if len(e.Pending) == 0 {
		e.PendingSinceMs = nowMs
	}
	for pending = pending.Within(p.LogStart, math.MaxInt64); len(pending) > maxPendingRanges; {
		var joined offsetset.Set
		for i := 0; i < len(pending); i += 2 {
			joined.Add(pending[i].From, pending[min(i+1, len(pending)-1)].To)
		}
		pending = joined
	}
	var lost offsetset.Set
	for i := 0; len(pending) > 0 && i < len(p.Segments) && p.Segments[i].BaseOffset < pending.End(); i++ {
		if s := &p.Segments[i]; IsLost(s.Object) {
			lost.Add(s.BaseOffset, s.EndOffset)
		}
	}
	if e.Pending = pending.Without(lost); len(e.Pending) == 0 {
		e.PendingSinceMs = 0
	}
	p.Expiry = &e
}

// trimExpiry forgets the offsets below the log start offset.
func (p *Partition) trimExpiry() {
	if e := p.Expiry; e != nil {
		p.setExpiry(*e, e.Pending, 0)
	}
}

// finishExpiry notes that a segment was written without the records that had expired at seenMs. If more have expired
// since, the segment stays pending.
func (p *Partition) finishExpiry(s *Segment, seenMs int64) {
	if e := p.Expiry; e != nil && e.LastMs == seenMs {
		p.setExpiry(*e, e.Pending.Without(offsetset.Set{{From: s.BaseOffset, To: s.EndOffset}}), 0)
	}
}

// repeatExpiry makes all expired offsets pending, because a recovery may have chosen segments that still have them.
func (p *Partition) repeatExpiry(nowMs int64) {
	if p.Expiry != nil {
		e := Expiry{Offsets: p.Expiry.Offsets, LastMs: p.Expiry.LastMs}
		p.setExpiry(e, e.Offsets, nowMs)
	}
}

func (e *Expiry) proto() *metav1.PartitionExpiry {
	if e == nil {
		return nil
	}
	return &metav1.PartitionExpiry{
		Offsets: e.Offsets.Encode(), LastMs: e.LastMs, Pending: e.Pending.Encode(), PendingSinceMs: e.PendingSinceMs,
	}
}

// expiryOf is the inverse of Expiry.proto.
func expiryOf(in *metav1.PartitionExpiry) (*Expiry, error) {
	if in == nil {
		return nil, nil //nolint:nilnil // Most partitions have no expiry.
	}
	offsets, offsetsErr := offsetset.Decode(in.GetOffsets())
	pending, pendingErr := offsetset.Decode(in.GetPending())
	return &Expiry{offsets, in.GetLastMs(), pending, in.GetPendingSinceMs()}, errors.Join(offsetsErr, pendingErr)
}
