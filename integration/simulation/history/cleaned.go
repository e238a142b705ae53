package history

import (
	"slices"
	"time"
)

// Cleanup describes which records the cluster may remove from a partition.
type Cleanup struct {
	// Compacted allows the removal of a record that a later record of its key replaces, and of a tombstone that is older
	// than DeleteRetention.
	Compacted       bool
	DeleteRetention time.Duration
	// Retention is the age at which the oldest records may be removed, or 0 if they are kept forever.
	Retention time.Duration
}

// KeyedRecord is a record with a key. It is a tombstone if Value is empty.
type KeyedRecord struct {
	Offset     int64
	Key, Value string
}

func (r KeyedRecord) isTombstone() bool { return r.Value == "" }

// CleanedLog is the history of a partition from which compaction or retention removes records.
//
// A record can be removed before any reader has seen it, so reads cannot reveal what a write with an unknown outcome did.
// A CleanedLog therefore has a single idempotent writer, which retries each batch until it is acknowledged. The offset of
// every record is then known in advance, and each missing offset needs an explanation.
type CleanedLog struct {
	h         *History
	partition Partition
	cleanup   Cleanup

	// h.mu guards the remaining fields.
	records []writtenRecord // indexed by offset
	appends []*Append
	scans   []*Scan
	// suspensions are the intervals in which the partition was certainly not compacted.
	suspensions []span
}

// writtenRecord is a record and the write that it belongs to.
type writtenRecord struct {
	KeyedRecord

	op *Append
}

// AddCleanedLog adds an empty partition with the given cleanup rules.
func (h *History) AddCleanedLog(p Partition, cleanup Cleanup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cleaned[p] = &CleanedLog{h: h, partition: p, cleanup: cleanup}
}

// CleanedLog returns a partition that AddCleanedLog has added.
func (h *History) CleanedLog(p Partition) *CleanedLog {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.cleaned[p]
}

// Append is a write of one batch to a CleanedLog, including its retries.
type Append struct {
	span
	partition  Partition
	base, next int64
	durable    bool
	ackedBase  int64
	// missing is the number of offsets that the manifest lacked when a durable write was acknowledged.
	missing int64
}

// Append records the start of a write, and ignores the offsets in records. The previous write must have been
// acknowledged. durable means that an acknowledged batch must survive a recovery from the bucket.
func (l *CleanedLog) Append(durable bool, records ...KeyedRecord) *Append {
	l.h.mu.Lock()
	defer l.h.mu.Unlock()
	base := int64(len(l.records))
	op := &Append{span: l.h.beginLocked(), partition: l.partition, base: base, next: base + int64(len(records)), durable: durable}
	for i, r := range records {
		r.Offset = base + int64(i)
		l.records = append(l.records, writtenRecord{r, op})
	}
	l.appends = append(l.appends, op)
	return op
}

// Uploaded records the offset at which the manifest ended right after a durable write was acknowledged.
func (a *Append) Uploaded(end int64) {
	a.h.mu.Lock()
	defer a.h.mu.Unlock()
	a.missing = max(a.next-a.h.withoutGapsLocked(a.partition, end), 0)
}

// OK records that the write was acknowledged, with consecutive offsets starting at base.
func (a *Append) OK(base int64) {
	a.finish(succeeded, nil, func() { a.ackedBase = a.h.recordOffsetLocked(a.partition, base) })
}

// SuspendCompaction records that a change of the cleanup policy has turned compaction off. Call resume before the first
// attempt to turn it on again.
func (l *CleanedLog) SuspendCompaction() (resume func()) {
	l.h.mu.Lock()
	defer l.h.mu.Unlock()
	i := len(l.suspensions)
	l.suspensions = append(l.suspensions, l.h.beginLocked())
	return func() {
		l.h.mu.Lock()
		defer l.h.mu.Unlock()
		l.suspensions[i].end = l.h.tickLocked()
	}
}

// suspendedThroughout reports whether compaction was off for the whole time between two events.
func (l *CleanedLog) suspendedThroughout(from, to int64) bool {
	return slices.ContainsFunc(l.suspensions, func(s span) bool { return s.begin < from && (s.end == 0 || to < s.end) })
}

// Page is the response to a read from a CleanedLog.
type Page struct {
	Node string
	// From is the requested offset, and Next is the offset for the following request.
	From, Next              int64
	LogStart, HighWatermark int64
	Records                 []KeyedRecord
	// Lagging is set if the node's metadata lacked a finished compaction pass when the request was sent.
	Lagging bool
}

// IsLast reports whether the page reaches the end of the log.
func (p *Page) IsLast() bool { return p.Next >= p.HighWatermark }

// Scan is a consumer that reads a CleanedLog from its start, possibly through several nodes.
type Scan struct {
	h         *History
	partition Partition
	begin     int64
	final     bool
	pages     []receivedPage
}

type receivedPage struct {
	Page

	at int64
}

// Scan records that a consumer starts to read. It may stop at any point.
func (l *CleanedLog) Scan() *Scan { return l.scan(false) }

// FinalScan is like Scan, but the consumer must reach the last acknowledged record. Call it after the faults have ended
// and the writer has stopped.
func (l *CleanedLog) FinalScan() *Scan { return l.scan(true) }

func (l *CleanedLog) scan(final bool) *Scan {
	l.h.mu.Lock()
	defer l.h.mu.Unlock()
	s := &Scan{h: l.h, partition: l.partition, begin: l.h.tickLocked(), final: final}
	l.scans = append(l.scans, s)
	return s
}

// Received records a response.
func (s *Scan) Received(p Page) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	for _, offset := range []*int64{&p.From, &p.Next, &p.LogStart, &p.HighWatermark} {
		*offset = s.h.withoutGapsLocked(s.partition, *offset)
	}
	p.Records = slices.Clone(p.Records)
	for i := range p.Records {
		p.Records[i].Offset = s.h.recordOffsetLocked(s.partition, p.Records[i].Offset)
	}
	s.pages = append(s.pages, receivedPage{p, s.h.tickLocked()})
}
