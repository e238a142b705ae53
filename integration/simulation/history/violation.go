package history

import "fmt"

// Kind is the kind of a violation.
type Kind string

// Kinds of violations.
const (
	Lost               Kind = "LOST"                // an acknowledged or observed record is missing
	Duplicated         Kind = "DUPLICATED"          // a record is stored twice
	Reordered          Kind = "REORDERED"           // a producer's records are out of order
	Phantom            Kind = "PHANTOM"             // a record was never written, or its write failed
	Torn               Kind = "TORN"                // only part of a value, a batch or a transaction is stored
	Gap                Kind = "GAP"                 // an offset has no record
	Changed            Kind = "CHANGED"             // an offset has two different records
	Reused             Kind = "REUSED"              // the offset of a lost record is assigned again
	WatermarkDecreased Kind = "WATERMARK DECREASED" // the high watermark decreased
	Uncommitted        Kind = "UNCOMMITTED"         // a response has a record at or above its own high watermark
	TwoOwners          Kind = "TWO OWNERS"          // two members of a group own the same partition
	TwoLeaders         Kind = "TWO LEADERS"         // a Raft group has two leaders in one term
	CommitLost         Kind = "COMMIT LOST"         // a committed offset decreased
	CommitPhantom      Kind = "COMMIT PHANTOM"      // a returned offset was never committed
	Skipped            Kind = "SKIPPED"             // a record below a group's committed offset was not processed
	NotLinearizable    Kind = "NOT LINEARIZABLE"    // no order of the operations explains the responses
	Stale              Kind = "STALE"               // a consumer of a compacted partition ends up with an old value
	Stuck              Kind = "STUCK"               // a response before the end of the log has no record
	ObjectMissing      Kind = "OBJECT MISSING"      // the manifest lists an object that the bucket lacks
	ObjectLeaked       Kind = "OBJECT LEAKED"       // the bucket keeps an object that the manifest does not list
	AbortedRead        Kind = "ABORTED READ"        // a committed read has an aborted or undecided record
	Cycle              Kind = "CYCLE"               // transactions have read each other's writes
	Zombie             Kind = "ZOMBIE"              // a fenced producer has committed a transaction
	Hanging            Kind = "HANGING"             // a transaction holds back the last stable offset for too long
	Lagging            Kind = "LAGGING"             // a reader that has read everything still has lag
	EpochDecreased     Kind = "EPOCH DECREASED"     // the leader epoch of a partition decreased
	WrongError         Kind = "WRONG ERROR"         // a client got an error that no fault explains
	NotDurable         Kind = "NOT DURABLE"         // a write was acknowledged as durable before its upload
	Redelivered        Kind = "REDELIVERED"         // a queue has delivered a settled record
	TwoHolders         Kind = "TWO HOLDERS"         // a queue has delivered a locked record
	WrongCount         Kind = "WRONG COUNT"         // a delivery count has not risen by one, or exceeds the limit
	Early              Kind = "EARLY"               // a queue has delivered a record before it was due
	Misuse             Kind = "MISUSE"              // the test violated the rules of History
)

// Kinds of violations that concern deleted topics.
const (
	TrashRead          Kind = "TRASH READ"           // a request has read a topic that its node knew to be deleted
	TrashWritten       Kind = "TRASH WRITTEN"        // a leader has admitted a write to a topic that it knew to be deleted
	NotRestored        Kind = "NOT RESTORED"         // a topic that may have been restored lacks an acknowledged record
	NameShared         Kind = "NAME SHARED"          // two live topics have the same name
	ExpiredAndRestored Kind = "EXPIRED AND RESTORED" // both the restore and the expiry of one deletion took effect
	TrashReleased      Kind = "TRASH RELEASED"       // a segment of a trashed topic no longer counts as live
)

// Violation is a broken guarantee that Check has found.
type Violation struct {
	Kind Kind
	// Partition is the affected partition. If the violation concerns a topic's metadata or a Raft group,
	// Partition.Topic is the name of that topic or group, and Partition.Number is -1.
	Partition Partition
	// Text describes the observations, with times relative to the start of the history.
	Text string
}

// String returns the kind, the location and the text of the violation.
func (v Violation) String() string {
	where := v.Partition.String()
	if v.Partition.Number < 0 {
		where = v.Partition.Topic
	}
	return fmt.Sprintf("%s: %s: %s", v.Kind, where, v.Text)
}

// maxPerKind limits how many violations of one kind are listed for a partition.
const maxPerKind = 5

type checker struct {
	h          *History
	violations []Violation
	counts     map[violationKey]int
}

type violationKey struct {
	kind      Kind
	partition Partition
}

func (c *checker) report(k Kind, p Partition, format string, args ...any) {
	key := violationKey{k, p}
	c.counts[key]++
	switch n := c.counts[key]; {
	case n <= maxPerKind:
		c.violations = append(c.violations, Violation{k, p, fmt.Sprintf(format, args...)})
	case n == maxPerKind+1:
		c.violations = append(c.violations, Violation{k, p, "further violations of this kind are omitted"})
	}
}

// Check returns all violations, or nil if there are none. Call it after all recording has finished.
func (h *History) Check() []Violation {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &checker{h: h, counts: make(map[violationKey]int)}
	h.checks, h.undecided, h.removedTombstones = 0, 0, 0
	c.checkRecords()
	c.checkCleanedLogs()
	c.checkObjects()
	c.checkRecovery()
	c.checkOffsetGaps()
	c.checkWatermarks()
	c.checkOwnership()
	c.checkCommits()
	c.checkSkipped()
	c.checkTransactions()
	c.checkLeaders()
	c.checkEpochs()
	c.checkWrongErrors()
	c.checkDurableAcks()
	c.checkLinearizable()
	return c.violations
}

// CheckCounts returns how many linearizability checks the last Check ran (one per topic and one per partition), and how
// many of them were undecided because they exceeded LinearizeTimeout.
func (h *History) CheckCounts() (all, undecided int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.checks, h.undecided
}
