package history

import (
	"fmt"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// Partition identifies a partition. A recreated topic is a different topic, so give each incarnation its own name, for
// example by appending the topic's id.
type Partition struct {
	Topic  string
	Number int32
}

// String returns TOPIC/NUMBER.
func (p Partition) String() string { return fmt.Sprintf("%s/%d", p.Topic, p.Number) }

// Record is a record as it was read.
type Record struct {
	Offset int64
	Value  string
}

// History is a log of operations and their results. Create it with New, and set its exported fields before recording
// the first operation.
type History struct {
	// Lease is how long an isolated leader may continue to serve reads. A read may miss records that were written up to
	// Lease before it started. Zero allows no stale reads.
	Lease time.Duration
	// LinearizeTimeout limits the wall time of each linearizability check. The default is 10 s. The CheckCounts method
	// reports how many checks timed out.
	LinearizeTimeout time.Duration
	// UnlistedLimit is how long the bucket may store an object that the manifest does not list. See Inventory.
	UnlistedLimit time.Duration

	start time.Time

	mu          sync.Mutex // guards the fields below
	times       []time.Time
	produces    []*Produce
	reads       []*Read
	readBacks   []readBack
	watermarks  []watermark
	commits     []*Commit
	fetches     []*Fetch
	processed   []processing
	ownerships  []ownership
	leaderships []leadership
	topics      []*TopicOp
	restarts    map[string][]int64 // event numbers of the restarts, by node
	checks      int                // linearizability checks in the last Check
	undecided   int

	cleaned           map[Partition]*CleanedLog
	inventories       []inventory
	recovery          *Recovery // set if the history ends with a recovery
	recoveredAt       int64     // the event of the recovery with which the history begins, or 0
	removedTombstones int       // found by the last Check

	// gaps holds the offset gaps of earlier recoveries.
	gaps      map[Partition]offsetset.Set
	misplaced []misplacedRecord

	txns transactionLog

	epochs      []*epochReport
	wrongErrors []wrongError
}

// New returns an empty history that starts now.
func New() *History {
	return &History{LinearizeTimeout: 10 * time.Second, start: time.Now(), restarts: make(map[string][]int64), cleaned: make(map[Partition]*CleanedLog)}
}

// outcome is how an operation ended.
type outcome uint8

const (
	unknown outcome = iota
	succeeded
	failed
)

// span is the interval of an operation, in event numbers. Event numbers are unique and increase with time. end is 0 if
// the operation has not ended.
type span struct {
	h          *History
	begin, end int64
	outcome    outcome
	err        error
}

// before reports whether s ended before o started.
func (s *span) before(o *span) bool { return s.end != 0 && s.end < o.begin }

// tickLocked returns the next event number, starting at 1.
func (h *History) tickLocked() int64 {
	h.times = append(h.times, time.Now())
	return int64(len(h.times))
}

// timeOf returns the time of an event, relative to the start of the history.
func (h *History) timeOf(event int64) time.Duration {
	if event < 1 || event > int64(len(h.times)) {
		return 0
	}
	return h.times[event-1].Sub(h.start).Round(time.Millisecond)
}

func (h *History) beginLocked() span { return span{h: h, begin: h.tickLocked()} }

func (s *span) finish(o outcome, err error, setResult func()) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	if s.end != 0 {
		panic("history: an operation ended twice")
	}
	s.end, s.outcome, s.err = s.h.tickLocked(), o, err
	if setResult != nil {
		setResult()
	}
}

// Fail records that the operation had no effect, or that a read got no response.
func (s *span) Fail(err error) { s.finish(failed, err, nil) }

// Unknown records that the operation may or may not have taken effect.
func (s *span) Unknown(err error) { s.finish(unknown, err, nil) }

// Produce is a write of one batch of records, which must be stored atomically.
type Produce struct {
	span
	producer  string
	partition Partition
	values    []string
	base      int64
}

// Produce records the start of a write. For each producer and partition, the records must be stored in the order of
// these calls.
func (h *History) Produce(producer string, p Partition, values ...string) *Produce {
	h.mu.Lock()
	defer h.mu.Unlock()
	op := &Produce{span: h.beginLocked(), producer: producer, partition: p, values: values, base: -1}
	h.produces = append(h.produces, op)
	return op
}

// OK records that the write was acknowledged, with consecutive offsets starting at base.
func (p *Produce) OK(base int64) {
	p.finish(succeeded, nil, func() { p.base = p.h.recordOffsetLocked(p.partition, base) })
}

// OKWithoutOffsets records that the write was acknowledged without offsets.
func (p *Produce) OKWithoutOffsets() { p.finish(succeeded, nil, nil) }

// Read is a read from a partition.
type Read struct {
	span
	node      string
	partition Partition
	from      int64
	records   []Record
	watermark int64
}

// Read records the start of a request to a node for the records starting at an offset.
func (h *History) Read(node string, p Partition, from int64) *Read {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := &Read{span: h.beginLocked(), node: node, partition: p, from: h.withoutGapsLocked(p, from), watermark: -1}
	h.reads = append(h.reads, r)
	return r
}

// OK records the response. highWatermark is -1 if the response did not include it.
func (r *Read) OK(highWatermark int64, records []Record) {
	r.finish(succeeded, nil, func() {
		r.records, r.watermark = r.h.recordsLocked(r.partition, records), r.h.withoutGapsLocked(r.partition, highWatermark)
		if highWatermark >= 0 {
			r.h.watermarks = append(r.h.watermarks, watermark{r.span, r.node, r.partition, r.watermark, false})
		}
	})
}

type readBack struct {
	at        int64
	node      string
	partition Partition
	from, to  int64
	records   []Record
}

// ReadBack records a final read: everything that a node returns for a partition, from the log start offset to the high
// watermark. Call it after the faults have ended and the producers have stopped.
func (h *History) ReadBack(node string, p Partition, logStart, highWatermark int64, records []Record) {
	h.mu.Lock()
	defer h.mu.Unlock()
	from, to := h.withoutGapsLocked(p, logStart), h.withoutGapsLocked(p, highWatermark)
	h.readBacks = append(h.readBacks, readBack{h.tickLocked(), node, p, from, to, h.recordsLocked(p, records)})
}

type watermark struct {
	span
	node       string
	partition  Partition
	offset     int64
	fromLeader bool // whether the value came from the leader
}

// Restarted records that a node has restarted and lost its in-memory state.
func (h *History) Restarted(node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.restarts[node] = append(h.restarts[node], h.tickLocked())
}

// HighWatermark is a request for the leader's high watermark.
type HighWatermark struct {
	span
	node      string
	partition Partition
}

// HighWatermark records the start of a request to a node for the leader's high watermark.
//
// The high watermark in the response to a Read has a weaker guarantee. A node reads from its local replica and may lag
// behind other nodes, but its high watermark must not decrease until it restarts.
func (h *History) HighWatermark(node string, p Partition) *HighWatermark {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &HighWatermark{span: h.beginLocked(), node: node, partition: p}
}

// OK records the response.
func (w *HighWatermark) OK(offset int64) {
	w.finish(succeeded, nil, func() {
		w.h.watermarks = append(w.h.watermarks, watermark{w.span, w.node, w.partition, w.h.withoutGapsLocked(w.partition, offset), true})
	})
}

type leadership struct {
	at          int64
	group, node string
	term        uint64
}

// Leader records that a node reported being the leader of a Raft group in a term.
func (h *History) Leader(group, node string, term uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leaderships = append(h.leaderships, leadership{h.tickLocked(), group, node, term})
}

// Acked returns the number of writes, commits and topic changes that succeeded. Reads do not count.
func (h *History) Acked() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, p := range h.produces {
		if p.outcome == succeeded {
			n++
		}
	}
	for _, c := range h.commits {
		if c.outcome == succeeded {
			n++
		}
	}
	for _, t := range h.topics {
		if t.outcome == succeeded && t.kind != getTopic {
			n++
		}
	}
	return n
}
