package merge

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

// CompactionState says whether a partition is due for compaction, or why it is not.
type CompactionState uint8

// The states of a partition.
const (
	// CompactionOff means that the topic's cleanup.policy does not include "compact".
	CompactionOff CompactionState = iota
	// CompactionHeld means that an operator must enable the topic's compaction, or that the cluster's feature level is too
	// low.
	CompactionHeld
	// CompactionClean means that all uploaded records are compacted.
	CompactionClean
	// CompactionTooYoung means that the uncompacted records are younger than min.compaction.lag.ms.
	CompactionTooYoung
	// CompactionBelowRatio means that the dirty ratio does not exceed min.cleanable.dirty.ratio.
	CompactionBelowRatio
	// CompactionSettling means that there are only a few uncompacted bytes, which wait for more.
	CompactionSettling
	// CompactionDue means that a pass is waiting for its turn, or is running.
	CompactionDue
	// CompactionOpenTransaction means that the uncompacted records wait for a transaction to end.
	CompactionOpenTransaction
	// CompactionUnsealing means that the partition was sealed before it became compacted, and is being unsealed.
	CompactionUnsealing
	// CompactionTooLarge means that the topic was sealed before it became compacted, and has too many segments to unseal.
	CompactionTooLarge
)

// String returns the name of the state in the API.
func (s CompactionState) String() string {
	return [...]string{
		"off", "held", "clean", "too_young", "below_ratio", "settling", "due", "open_transaction", "unsealing", "too_large",
	}[s]
}

// Compaction is the compaction state of a partition.
type Compaction struct {
	State CompactionState
	// DirtyRatio is the share of the bytes that a pass would read that are not compacted yet. As in Kafka, it ignores the
	// records that are younger than min.compaction.lag.ms.
	DirtyRatio float64
	// DueSinceMs is when a pass became due. In the other states, it is when a pass becomes due without further writes, or 0
	// if that time is unknown or there is none.
	DueSinceMs int64

	// end is the offset at which a pass would end.
	end int64
	// tombstonesEnd is the offset below which a pass would remove tombstones.
	tombstonesEnd int64
}

// Compaction returns the compaction state of a partition of a topic.
func (p Policy) Compaction(view *fsm.View, t *fsm.Topic, part *fsm.Partition, now time.Time) Compaction {
	rules := rulesOf(t)
	switch {
	case !t.EffectiveConfig().Compacted:
		return Compaction{State: CompactionOff}
	case !rules.compacts || view.FeatureLevel() < fsm.FeatureLevelMerges:
		return Compaction{State: CompactionHeld}
	default:
		return p.compactionOf(partition{part, rules}, now.UnixMilli())
	}
}

func (p Policy) compactionOf(part partition, nowMs int64) Compaction {
	if part.HasSealed() {
		return Compaction{State: CompactionUnsealing}
	}
	config := part.rules.compaction
	d := measureDirty(part, nowMs)
	c := Compaction{DirtyRatio: d.ratio(), end: d.end}
	dueMs := int64(math.MaxInt64)
	switch {
	case d.bytes == 0 && d.tooYoung:
		c.State = CompactionTooYoung
	case d.bytes == 0 && d.unstable:
		c.State = CompactionOpenTransaction
	case d.bytes == 0:
		c.State = CompactionClean
	case d.ratioReachedMs == 0:
		c.State, dueMs = CompactionBelowRatio, after(d.oldestMs, config.MaxLagMs)
	default:
		c.State, dueMs = CompactionSettling, min(d.ratioReachedMs, after(d.oldestMs, config.MaxLagMs))
		if d.bytes < negligibleBytes {
			dueMs = max(dueMs, after(d.oldestMs, min(config.SegmentMs, config.MaxLagMs, p.settleMs())))
		}
	}
	// The controller has checked the age already, but delete.retention.ms may have been raised since. If the time is in
	// the future, only the controller knows the age.
	if t := part.Tombstones; t.Expired && (after(t.SinceMs, config.DeleteRetentionMs) <= nowMs || t.SinceMs > nowMs) {
		c.tombstonesEnd = t.End
		dueMs = min(dueMs, nowMs, p.TombstonesUntilMs(t, config))
	}
	if dueMs <= nowMs {
		c.State = CompactionDue
	}
	if dueMs < math.MaxInt64 {
		c.DueSinceMs = dueMs
	}
	return c
}

// TombstonesUntilMs returns the earliest time at which a pass removes the waiting tombstones. The controller keeps them
// for at least two grace periods, until no replaced object has an older value of their keys.
func (p Policy) TombstonesUntilMs(t fsm.Tombstones, config fsm.CompactionConfig) int64 {
	return after(t.SinceMs, max(config.DeleteRetentionMs, 2*p.ObjectGrace.Milliseconds()))
}

// dirtyPart describes the uncompacted segments of a partition that are old enough for a pass.
type dirtyPart struct {
	bytes, cleanBytes int64
	end               int64
	oldestMs          int64
	// ratioReachedMs is when the ratio exceeded min.cleanable.dirty.ratio, or 0 if it has not.
	ratioReachedMs int64
	// tooYoung is set if younger segments follow.
	tooYoung bool
	// unstable is set if the following segments wait for the outcome of a transaction.
	unstable bool
}

func (d *dirtyPart) ratio() float64 { return float64(d.bytes) / float64(max(d.bytes+d.cleanBytes, 1)) }

func measureDirty(p partition, nowMs int64) dirtyPart {
	config := p.rules.compaction
	d := dirtyPart{end: p.CompactedEnd, oldestMs: math.MaxInt64}
	credibleMs := int64(1) // the last time before the segment that is not in the future
	observe := func(ms int64) {
		if ms <= nowMs {
			credibleMs = max(credibleMs, ms)
		}
	}
	observe(p.rules.createdMs)
	observe(p.CompactedMs)
	for i := range p.Segments {
		s := &p.Segments[i]
		firstMs, lastMs := s.UploadTimes()
		observe(lastMs)
		if s.EndOffset <= p.CompactedEnd || fsm.IsLost(s.Object) {
			d.cleanBytes += int64(s.SizeBytes)
			continue
		}
		if d.unstable = s.EndOffset > p.StableEnd(); d.unstable {
			break
		}
		// An upload from a node with a wrong clock must not hold back the rest of the partition. Its age is unknown, so a
		// minimum lag protects it until a later segment is old enough.
		if lastMs > nowMs+maxClockSkewMs {
			if d.tooYoung = config.MinLagMs > 0; d.tooYoung {
				continue
			}
			firstMs, lastMs = credibleMs, credibleMs // An early pass is harmless, but a late one misses the maximum lag.
		}
		cleanableMs := after(lastMs, config.MinLagMs)
		if d.tooYoung = cleanableMs > nowMs; d.tooYoung {
			break
		}
		d.bytes, d.end, d.oldestMs = d.bytes+int64(s.SizeBytes), s.EndOffset, min(d.oldestMs, firstMs)
		if d.ratioReachedMs == 0 && d.ratio() > config.MinDirtyRatio {
			d.ratioReachedMs = cleanableMs
		}
	}
	return d
}

// dueCompactions returns the partitions of the next pass: the one that has been due the longest, and others for as long
// as all of them fit into one object. Small partitions thus share their requests.
func (s *Shard) dueCompactions() []compaction {
	due := slices.DeleteFunc(slices.Clone(s.compactions), func(c compaction) bool {
		return c.State != CompactionDue || s.scope.skipsPartition(c.ID)
	})
	if s.scope.Failing != nil {
		if healthy := slices.DeleteFunc(slices.Clone(due), func(c compaction) bool { return s.scope.Failing(c.ID) }); len(healthy) > 0 {
			due = healthy
		}
	}
	slices.SortStableFunc(due, func(a, b compaction) int { return cmp.Compare(a.DueSinceMs, b.DueSinceMs) })
	var bytes int64
	for i := range due {
		if bytes += due[i].SegmentBytes(); i > 0 && (bytes > s.policy.chunkBytes() || i == maxRuns) {
			return due[:i]
		}
	}
	return due
}
