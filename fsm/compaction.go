package fsm

import (
	"strconv"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).noteCompaction, commandRules{level: FeatureLevelMerges, tooLow: mergesTooLow})
	declare((*mutation).expireTombstones, commandRules{level: FeatureLevelMerges, tooLow: mergesTooLow})
}

// Tombstones tracks the oldest tombstones of a partition that await their removal. The zero value means that there are
// none.
//
// A tombstone must outlive the older values of its key by delete.retention.ms, so that a consumer that has read such a
// value also reads the tombstone. The time therefore starts when a pass has removed those values. Later passes do not
// restart it, because the tombstones of a busy partition would then never expire. Newer tombstones wait until these are
// removed, and then start their own period.
type Tombstones struct {
	// End is the offset below which the tombstones have been the only records of their keys since SinceMs.
	End     int64
	SinceMs int64
	// Expired means that the next pass may remove the tombstones.
	Expired bool
}

// CompactionConfig is the parsed compaction config of a topic. Ages count from a record's upload.
type CompactionConfig struct {
	// MinDirtyRatio is the share of a partition's bytes that must be uncompacted before a pass starts.
	MinDirtyRatio float64
	// MinLagMs is the age below which a record is never removed.
	MinLagMs int64
	// MaxLagMs is the age of the oldest uncompacted record at which a pass starts regardless of MinDirtyRatio.
	MaxLagMs int64
	// DeleteRetentionMs is how long a tombstone is kept after the older values of its key were removed.
	DeleteRetentionMs int64
	// SegmentMs limits how long a few uncompacted records wait for more before they are compacted.
	SegmentMs int64
}

// CompactionConfig returns the topic's compaction config. It returns false if the topic is not compacted, or if its
// compaction is held. A value outside Kafka's range counts as the default.
func (t *Topic) CompactionConfig() (CompactionConfig, bool) {
	if !t.compacts() {
		return CompactionConfig{}, false
	}
	duration := func(key string) int64 {
		ms, _ := strconv.ParseInt(t.usableConfig(key), 10, 64)
		return ms
	}
	ratio, _ := strconv.ParseFloat(t.usableConfig(ConfigMinDirtyRatio), 64)
	return CompactionConfig{
		MinDirtyRatio: ratio, MinLagMs: duration(ConfigMinCompactionLag), MaxLagMs: duration(ConfigMaxCompactionLag),
		DeleteRetentionMs: duration(ConfigDeleteRetention), SegmentMs: duration(ConfigSegmentMs),
	}, true
}

// hasCompactPolicy reports whether cleanup.policy includes "compact". Apply depends on it, so its result for a stored
// value must never change.
func (t *Topic) hasCompactPolicy() bool {
	return strings.Contains(t.Config[ConfigCleanupPolicy], "compact")
}

func (t *Topic) compacts() bool { return t.hasCompactPolicy() && !t.CompactionHeld }

// holdCompaction keeps the existing topics from being compacted. Below FeatureLevelMerges, a topic with the compact
// policy kept every value, and an upgrade must not delete records. The hold is not a topic config, because Kafka's
// AlterConfigs replaces all configs of a topic and would remove it.
func (m *mutation) holdCompaction() {
	for known := range m.Topics() {
		if known.hasCompactPolicy() {
			t := *known
			t.CompactionHeld = true
			m.setTopic(&t)
		}
	}
}

// noteCompaction records a finished pass. What it records stays true whatever happens later, so a late or repeated
// command is harmless.
func (m *mutation) noteCompaction(c *metav1.NoteCompaction) *Rejection {
	p, r := m.compactedPartition(c.GetPartitionId())
	if r != nil {
		return r
	}
	end := c.GetEndOffset()
	if end <= 0 || end > p.UploadedEnd {
		return invalid("end_offset", "got %d; must be between 1 and the uploaded end offset %d", end, p.UploadedEnd)
	}
	if end > p.CompactedEnd {
		p.CompactedMs++ // A recovery orders passes by this time, so it must advance even if the leader's clock is behind.
	}
	p.CompactedEnd, p.CompactedMs = max(p.CompactedEnd, end), max(p.CompactedMs, c.GetTimeMs())
	if p.Tombstones.End <= c.GetRemovedTombstonesEndOffset() {
		p.Tombstones = Tombstones{}
		if c.GetKeptTombstones() {
			p.Tombstones = Tombstones{End: end, SinceMs: c.GetTimeMs()}
		}
	}
	m.partitions = m.partitions.Set(p.ID, p)
	return nil
}

func (m *mutation) expireTombstones(c *metav1.ExpireTombstones) *Rejection {
	p, r := m.compactedPartition(c.GetPartitionId())
	if r != nil {
		return r
	}
	if p.Tombstones.End > 0 && p.Tombstones.End == c.GetEndOffset() {
		p.Tombstones.Expired = true
		m.partitions = m.partitions.Set(p.ID, p)
	}
	return nil
}

// compactedPartition returns a copy of a partition whose topic is being compacted.
func (m *mutation) compactedPartition(id uint64) (*Partition, *Rejection) {
	known, ok := m.Partition(id)
	if !ok {
		return nil, reject(reason.PartitionNotFound, "partition id %d does not exist", id)
	}
	if t := m.TopicOf(known); !t.compacts() {
		return nil, wrongState("topic %s is not being compacted", t.Name)
	}
	p := *known
	return &p, nil
}
