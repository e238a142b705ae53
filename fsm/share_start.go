package fsm

import (
	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// ShareStart says where a share partition starts if its shard has no state of that generation. Only Generation and Offset
// are set below FeatureLevelQueueAccounting.
type ShareStart struct {
	// Generation rises with each subscription and reset. It is never 0.
	Generation uint64
	// Offset is the start offset as it was last set or saved. It may be below the log start offset.
	Offset int64
	// RetainFrom is the offset from which retention by time keeps the records for the queue, if Retains is set.
	RetainFrom int64
	Retains    bool
	// CompactedEnd is how far the partition was compacted when the generation was issued. The records that are missing
	// below it never belonged to the queue.
	CompactedEnd int64
	// InheritedEnd is the end of the partition when a recovery or a mirror issued the generation. The unsettled records below
	// it may have waited for a retry or a dead letter, although their states are lost.
	InheritedEnd int64
	Drops        ShareDrops

	// settled encodes the settled offsets above Offset.
	settled string
	// sourceOffset is the last offset that a mirror has reported, if copied is set. sourceChecksum covers the settled
	// offsets of that report.
	sourceOffset   int64
	sourceChecksum uint32
	copied         bool
}

// Settled returns all offsets that are known to be settled, including those below Offset.
func (s *ShareStart) Settled() offsetset.Set {
	above, _ := offsetset.Decode(s.settled) // It was checked before it was stored.
	return offsetset.Below(s.Offset).Union(above)
}

// EncodedSettled returns the settled offsets above Offset in the encoding of package offsetset.
func (s *ShareStart) EncodedSettled() string { return s.settled }

// setSettled is the inverse of Settled.
func (s *ShareStart) setSettled(all offsetset.Set) {
	s.Offset = all.Skip(0)
	s.settled = string(all.From(s.Offset).Encode())
}

// settledOf returns all offsets that a command reports as settled. Ignoring a malformed set only repeats records.
func settledOf(o *metav1.ShareOffset) offsetset.Set {
	above, _ := offsetset.Decode(o.GetSettled())
	return offsetset.Below(o.GetOffset()).Union(above)
}

// restartShare returns the start of a new generation in a partition.
func (v *View) restartShare(s ShareStart, settled offsetset.Set, compactedEnd int64) ShareStart {
	s.Generation, s.RetainFrom, s.Retains, s.InheritedEnd = v.shareGeneration, 0, false, 0
	if s.setSettled(settled); v.featureLevel >= FeatureLevelQueueAccounting {
		s.CompactedEnd = compactedEnd
	}
	return s
}

// inheritShare is like restartShare, for a generation that continues the work of an earlier one or of a mirror's source.
func (v *View) inheritShare(s ShareStart, p *Partition, settled offsetset.Set, compactedEnd int64) ShareStart {
	next := v.restartShare(s, settled, compactedEnd)
	if v.featureLevel >= FeatureLevelQueueAccounting {
		next.InheritedEnd = p.NextBase()
	}
	if s.Retains {
		next.RetainFrom, next.Retains = next.Offset, true
	}
	return next
}

// ShareDrops holds the totals of a share partition; see metav1.ShareDrops.
type ShareDrops struct{ Failed, Deleted, Compacted, Skipped, LastMs, UnusableDueTimes int64 }

// ShareDropsOf is the inverse of Proto.
func ShareDropsOf(in *metav1.ShareDrops) ShareDrops {
	return ShareDrops{in.GetFailed(), in.GetDeleted(), in.GetCompacted(), in.GetSkipped(), in.GetLastMs(), in.GetUnusableDueTimes()}
}

// Proto returns nil for the zero value.
func (d ShareDrops) Proto() *metav1.ShareDrops {
	if d == (ShareDrops{}) {
		return nil
	}
	return &metav1.ShareDrops{
		Failed: d.Failed, Deleted: d.Deleted, Compacted: d.Compacted, Skipped: d.Skipped, LastMs: d.LastMs, UnusableDueTimes: d.UnusableDueTimes,
	}
}

// Total returns the number of dropped records.
func (d ShareDrops) Total() int64 { return d.Failed + d.Deleted + d.Compacted + d.Skipped }

// OfLetters converts the totals of a queue's redrive group to drops of the queue. That group rejects the letters that
// are erased. Compaction removes only duplicates, because each letter has a key of its own.
func (d ShareDrops) OfLetters() ShareDrops {
	if n := d.Deleted + d.Failed; n > 0 {
		return ShareDrops{Deleted: n, LastMs: d.LastMs}
	}
	return ShareDrops{}
}

// Max combines two observations of the same totals, which only rise.
func (d ShareDrops) Max(o ShareDrops) ShareDrops {
	return ShareDrops{
		max(d.Failed, o.Failed), max(d.Deleted, o.Deleted), max(d.Compacted, o.Compacted), max(d.Skipped, o.Skipped),
		max(d.LastMs, o.LastMs), max(d.UnusableDueTimes, o.UnusableDueTimes),
	}
}
