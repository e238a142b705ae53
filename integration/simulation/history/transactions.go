package history

import (
	"slices"
	"time"
)

// transactionLog is the part of a History that concerns transactions. The partitions that transactions write to must
// have no other writers, and their records must not expire.
type transactionLog struct {
	instances    []*Instance
	transactions []*Transaction
	reads        []*CommittedRead
	ends         []*Ends
	offsets      []*GroupOffset
	lags         []groupLag
	compacted    map[string]bool // by topic
	inputTopic   string          // empty without a pipeline
	// healedAt is the event after which there were no faults, or 0. closeWithin is how long a part may then stay open.
	healedAt    int64
	closeWithin time.Duration
	// recoveredEnds is set if the history starts with a recovery.
	recoveredEnds map[Partition]int64
}

// CompactsTransactions declares that compaction may remove a committed record of a topic once a later one has the same
// key.
func (h *History) CompactsTransactions(topic string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.txns.compacted == nil {
		h.txns.compacted = make(map[string]bool)
	}
	h.txns.compacted[topic] = true
}

// Pipeline declares that a consumer group turns each committed record of a topic into one output, and commits its
// offsets in the same transactions. The group must catch up before the final reads.
func (h *History) Pipeline(inputTopic string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.txns.inputTopic = inputTopic
}

// Healed records that all faults have ended and that the leaders are stable. From now on, no transaction may hold back
// the last stable offset for longer than closeWithin.
func (h *History) Healed(closeWithin time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.txns.healedAt, h.txns.closeWithin = h.tickLocked(), closeWithin
}

// Instance is one incarnation of a transactional producer. Its span is its initialization, which fences all earlier
// instances with the same transactional id.
type Instance struct {
	span
	id string
}

// InitTransactions records that a new instance of a producer starts to initialize.
func (h *History) InitTransactions(id string) *Instance {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := &Instance{span: h.beginLocked(), id: id}
	h.txns.instances = append(h.txns.instances, i)
	return i
}

// OK records that the instance is initialized.
func (i *Instance) OK() { i.finish(succeeded, nil, nil) }

// Write is a record that a transaction writes.
type Write struct {
	Partition  Partition
	Key, Value string
	// Input is the value from which the pipeline computed this record, if it is an output.
	Input string
}

// written is a Write with what is known about it.
type written struct {
	Write
	by     *Transaction
	offset int64 // from the acknowledgement of the write, or -1
	// uploaded is set for a write from before a recovery if its commit marker was in the object store.
	uploaded bool
}

// Transaction is a transaction. It ends with OK if its commit was acknowledged, and with Fail if it was reported as
// aborted.
type Transaction struct {
	span
	name     string
	instance *Instance
	writes   []*written
	reads    []string
	// commitAt is the event at which the client first requested the commit, or 0.
	commitAt int64
	durable  bool
	// inherited is set if the transaction began before the recovery with which the history starts.
	inherited bool
}

// Begin records the start of a transaction. by is nil if the producer's transactional id is never shared.
func (h *History) Begin(name string, by *Instance) *Transaction {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := &Transaction{span: h.beginLocked(), name: name, instance: by}
	h.txns.transactions = append(h.txns.transactions, t)
	return t
}

// Write records writes before they are sent.
func (t *Transaction) Write(writes ...Write) {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	for _, w := range writes {
		t.writes = append(t.writes, &written{Write: w, by: t, offset: -1})
	}
}

// Stored records the offset with which the write of a value was acknowledged.
func (t *Transaction) Stored(value string, offset int64) {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	t.writes[slices.IndexFunc(t.writes, func(w *written) bool { return w.Value == value })].offset = offset
}

// Read records that the transaction depends on records from a committed read.
func (t *Transaction) Read(records ...Record) {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	for _, r := range records {
		t.reads = append(t.reads, r.Value)
	}
}

// Committing records that the client is about to request the commit. A durable commit must survive a recovery.
func (t *Transaction) Committing(durable bool) {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	t.commitAt, t.durable = t.h.tickLocked(), durable
}

// OK records that the commit was acknowledged.
func (t *Transaction) OK() { t.finish(succeeded, nil, nil) }

// mayCommit reports whether the client has requested the commit, and was not told that the transaction is aborted.
func (t *Transaction) mayCommit() bool { return t.commitAt != 0 && t.outcome != failed }

// CommittedRead is a read that must return exactly the committed records of a range of offsets.
type CommittedRead struct {
	span
	reader     string
	partition  Partition
	from, next int64
	records    []Record
	final      bool
	visibleEnd int64 // -1 unless the read is final and used gRPC
}

// ReadCommitted records the start of a committed read from an offset. reader describes the client and the node.
func (h *History) ReadCommitted(reader string, p Partition, from int64) *CommittedRead {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := &CommittedRead{span: h.beginLocked(), reader: reader, partition: p, from: from, visibleEnd: -1}
	h.txns.reads = append(h.txns.reads, r)
	return r
}

// OK records the records that the application got, and the offset at which the reader continues.
func (r *CommittedRead) OK(next int64, records []Record) {
	r.finish(succeeded, nil, func() { r.next, r.records = next, records })
}

// Final records the result of reading the whole partition after all transactions have ended. visibleEnd is the high
// watermark that a gRPC reader got, or -1 for a Kafka reader.
func (r *CommittedRead) Final(visibleEnd int64, records []Record) {
	r.finish(succeeded, nil, func() { r.final, r.visibleEnd, r.records = true, visibleEnd, records })
}

// Ends is a request for the ends of a partition on its leader.
type Ends struct {
	span
	node      string
	partition Partition
	// An offset is -1 if the response did not include it.
	lastStable, highWatermark, visibleEnd int64
}

// Ends records the start of a request to a node for the ends of a partition on its leader.
func (h *History) Ends(node string, p Partition) *Ends {
	h.mu.Lock()
	defer h.mu.Unlock()
	e := &Ends{span: h.beginLocked(), node: node, partition: p, lastStable: -1, highWatermark: -1, visibleEnd: -1}
	h.txns.ends = append(h.txns.ends, e)
	return e
}

// Stable records the last stable offset, and a high watermark from the same or a later state.
func (e *Ends) Stable(lastStable, highWatermark int64) {
	e.finish(succeeded, nil, func() { e.lastStable, e.highWatermark = lastStable, highWatermark })
}

// Visible records the end that a gRPC reader gets.
func (e *Ends) Visible(end int64) { e.finish(succeeded, nil, func() { e.visibleEnd = end }) }

// GroupOffset is a request for a committed offset of the pipeline's group.
type GroupOffset struct {
	span
	partition Partition
	stable    bool
	offset    int64
}

// GroupOffset records the start of a request for a committed offset of the pipeline's group. A stable request waits for
// pending offsets, so its result must reflect every acknowledged commit.
func (h *History) GroupOffset(p Partition, stable bool) *GroupOffset {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := &GroupOffset{span: h.beginLocked(), partition: p, stable: stable}
	h.txns.offsets = append(h.txns.offsets, o)
	return o
}

// OK records the offset, which is -1 if none is committed.
func (o *GroupOffset) OK(offset int64) { o.finish(succeeded, nil, func() { o.offset = offset }) }

type groupLag struct {
	partition Partition
	lag       int64
}

// FinalLag records the lag that the cluster reports for the pipeline's group after the group has caught up.
func (h *History) FinalLag(p Partition, lag int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.txns.lags = append(h.txns.lags, groupLag{p, lag})
}

// TransactionCounts counts transactions by what their clients know about them.
type TransactionCounts struct {
	// Aborted includes the transactions that were abandoned before their commit was requested.
	Committed, Aborted, Unknown int
	// Outputs counts the pipeline's records in acknowledged commits.
	Outputs int
}

// TransactionCounts counts the transactions that began in this history.
func (h *History) TransactionCounts() (n TransactionCounts) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range h.txns.transactions {
		switch {
		case t.inherited:
		case t.outcome == succeeded:
			n.Committed++
			for _, w := range t.writes {
				if w.Input != "" {
					n.Outputs++
				}
			}
		case t.mayCommit():
			n.Unknown++
		default:
			n.Aborted++
		}
	}
	return n
}

// inheritTransactions passes the transactions of h to the history that follows its recovery.
func (h *History) inheritTransactions(next *History, r *Recovery) {
	c := newTransactionChecker(&checker{h: h, counts: make(map[violationKey]int)}) // Check reports the violations.
	// If a high watermark was uploaded, so were the markers of all records below the last stable offset of that time.
	marked := make(map[Partition]int64)
	for _, e := range h.txns.ends {
		if e.lastStable >= 0 && e.highWatermark <= r.Uploaded[e.partition] {
			marked[e.partition] = max(marked[e.partition], e.lastStable)
		}
	}
	next.txns = transactionLog{compacted: h.txns.compacted, inputTopic: h.txns.inputTopic, recoveredEnds: r.Ends}
	for _, old := range h.txns.transactions {
		t := *old
		t.h, t.inherited, t.writes, t.reads = next, true, nil, nil
		for _, w := range old.writes {
			offset := c.offsetOf(w)
			uploaded := old.durable && old.outcome == succeeded || c.committed[old] && offset >= 0 && offset < marked[w.Partition]
			t.writes = append(t.writes, &written{Write: w.Write, by: &t, offset: offset, uploaded: uploaded})
		}
		next.txns.transactions = append(next.txns.transactions, &t)
	}
}
