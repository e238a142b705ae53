package merge

import (
	"math"
	"math/bits"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

const (
	// maxObjectBytes is the size at which a new object is full.
	maxObjectBytes = 64 << 20
	// smallBytes is the size below which a segment is merged, and below which a group of segments is not worth an object
	// of its own.
	smallBytes = 8 << 20
	// fanIn is the number of segments of one level at which they are merged. A record is copied once per level, and a
	// partition has fewer than fanIn segments per level.
	fanIn = 16
	// minFanIn is the number of segments at which a run that cannot grow to fanIn is merged.
	minFanIn = 4
	// retentionSteps is the number of segments that a partition's retention period or size is at least divided into.
	// Retention deletes whole segments, so a merge delays the deletion of a record by at most one step.
	retentionSteps = 8
	// A shard is purged when more than purgeAbovePercent of its bytes are dead, until purgeToPercent are left.
	purgeAbovePercent = 20
	purgeToPercent    = 15
	// maxClockSkewMs is how far in the future a time in the metadata may be before it counts as wrong.
	maxClockSkewMs = 60 * 60 * 1000
	// negligibleBytes is the amount of dead or uncompacted bytes that is not worth a request by itself.
	negligibleBytes = 64 << 10
)

// Reason is why a job runs.
type Reason uint8

// The reasons for a job.
const (
	// Deadline means that an object has held dead bytes for Policy.PurgeWithin, or that a segment has expired records.
	Deadline Reason = iota
	// DeadBytes means that too many of a shard's bytes are dead.
	DeadBytes
	// Compact means that a partition is due for compaction.
	Compact
	// Merge means that a partition has many small segments.
	Merge

	numReasons
)

// Reasons lists all reasons.
var Reasons = [numReasons]Reason{Deadline, DeadBytes, Compact, Merge}

// String returns the name of the reason in metrics and logs.
func (r Reason) String() string {
	return [numReasons]string{"deadline", "dead_bytes", "compact", "merge"}[r]
}

// Policy holds the node settings that determine what is due.
type Policy struct {
	// PurgeWithin is how long an object may hold dead bytes before it is rewritten.
	PurgeWithin time.Duration
	// ObjectGrace is how long a replaced object stays in the bucket.
	ObjectGrace time.Duration
	// MemoryBytes limits the memory of the jobs in flight.
	MemoryBytes int64
}

// objectBytes returns the size at which a job is full. A job holds all of its input in memory. A single segment that is larger
// is still rewritten.
func (p Policy) objectBytes() int64 { return min(p.MemoryBytes/4, maxObjectBytes) }

// chunkBytes returns the size at which a job of a compaction pass is full. It is smaller, because the keys of the pass take
// half of the memory, and the garbage of decoding lets the heap grow to twice the input.
func (p Policy) chunkBytes() int64 { return min(p.MemoryBytes/8, maxObjectBytes) }

// settleMs returns how long work without a deadline waits for more work of its kind. Meanwhile, retention or a merge
// often releases the rest of an object, which is then not rewritten at all. A rewrite frees no space before the grace
// period has passed, so a fraction of that period costs little.
func (p Policy) settleMs() int64 { return p.ObjectGrace.Milliseconds() / 4 }

// topicRules is what the planner needs to know about a topic.
type topicRules struct {
	name       string
	createdMs  int64
	compaction fsm.CompactionConfig
	compacts   bool
	// trashed pauses merges and compaction. Purges continue, because other topics have deadlines.
	trashed bool
	// maxSpanMs limits the time between the first and the last upload of a merged segment, and maxBytes limits its size.
	maxSpanMs, maxBytes int64
	lifetime            lifetime
}

// lifetime classifies topics whose segments are released at about the same age. If an object holds only one class, its
// segments die together, and it is deleted without a purge.
type lifetime struct {
	retentionLog2 uint8
	limitedBySize bool
	compacts      bool
}

func rulesOf(t *fsm.Topic) *topicRules {
	r := &topicRules{name: t.Name, createdMs: t.CreatedMs, maxSpanMs: math.MaxInt64, maxBytes: math.MaxInt64}
	r.compaction, r.compacts = t.CompactionConfig()
	c := t.EffectiveConfig()
	if c.RetentionMs != fsm.Unlimited {
		r.maxSpanMs = c.RetentionMs / retentionSteps
	}
	if c.RetentionBytes != fsm.Unlimited {
		r.maxBytes = c.RetentionBytes / retentionSteps
	}
	r.lifetime = lifetime{uint8(bits.Len64(uint64(c.RetentionMs))), c.RetentionBytes != fsm.Unlimited, r.compacts}
	r.trashed, r.compacts = t.Trashed(), r.compacts && !t.Trashed()
	if r.compaction.MinLagMs > 0 {
		// A segment cannot be compacted before its newest record is old enough, which must not delay its oldest record.
		r.maxSpanMs = min(r.maxSpanMs, max(r.compaction.MaxLagMs-r.compaction.MinLagMs, 0))
	}
	return r
}

// after returns the time that is ms after a time, and saturates instead of overflowing.
func after(timeMs, ms int64) int64 {
	if timeMs > math.MaxInt64-ms {
		return math.MaxInt64
	}
	return timeMs + ms
}
