package share

import (
	"math"
	"strings"

	"github.com/cespare/xxhash/v2"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/duetime"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/storage/record"
)

// admission turns batches into an admit step. It runs without the queue's lock.
type admission struct {
	admissionRules

	from, to, nowMs int64
	// inherited has the offsets that an earlier generation has settled.
	inherited offsetset.Set
	manifest  *fsm.Partition
	// resolve is ReadResult.Resolve of the read that is being scanned, and err is its failure.
	resolve func(ref *fsm.Segment, offset int64) (*fsm.Segment, error)
	err     error
	// hints is nil unless a plan makes the admission.
	hints *readHints
	// compactedFrom is the offset from which a missing record counts as dropped by compaction.
	compactedFrom int64
	// capacity is how many more records may be admitted. The admission also ends with the batch in which it has found
	// wanted due records. If wanted is 0, it ends before the first due record.
	capacity, wanted int
	due              int
	stopped          bool

	spans     []*metav1.ShareSpan
	keyed     offsetSet
	hashes    []uint64
	unusable  int64
	compacted offsetset.Set
	// missing has the unsettled offsets without a record, and foreign those of the letters of other queues.
	missing, foreign offsetset.Set
	// lastDueMs is the due time of the last record that was seen, even if it was not admitted.
	lastDueMs int64
}

// admissionRules are the configs that decide in which state a record is admitted.
type admissionRules struct {
	group                      string
	ordered, delays, committed bool
	// lettersOf is set in a redrive group, and names its queue. The group of a deleted queue must stop advancing, because
	// it is deleted once the records that it has settled are gone.
	lettersOf string
	// letters makes a dead letter of a record whose due time is too late. Without letters, it waits until retention
	// deletes it.
	letters bool
	// strict fails a record whose due time is malformed, which would otherwise run immediately.
	strict bool
	// retentionMs is how long a delayed record is retained, or fsm.Unlimited.
	retentionMs int64
}

func (q *queue) rulesLocked() admissionRules {
	letters := q.writesLetters() && q.accounts()
	lettersOf, redrives := strings.CutSuffix(q.key.Group, fsm.RedriveSuffix)
	if redrives {
		_, redrives = q.view.ShareGroup(lettersOf)
	}
	if !redrives {
		lettersOf = ""
	}
	return admissionRules{
		group: q.key.Group, lettersOf: lettersOf, ordered: q.config.OrderByKey, delays: q.config.Delay, committed: q.config.ReadCommitted,
		letters: letters, strict: letters || q.view.FeatureLevel() >= fsm.FeatureLevelSafeDefaults, retentionMs: q.topic.WaitingRetentionMs(),
	}
}

// admissibleLocked reports whether the partition has unread records, and there is capacity for them.
func (q *queue) admissibleLocked() bool { return q.draft.next < q.end && q.capacityLocked() > 0 }

func (q *queue) newAdmissionLocked(wanted int) *admission {
	a := &admission{
		admissionRules: q.rulesLocked(), from: q.draft.next, to: q.draft.next, nowMs: q.nowMs,
		inherited: q.inherited.From(q.draft.next), compactedFrom: math.MaxInt64, capacity: q.capacityLocked(), wanted: wanted,
		manifest: q.manifest,
	}
	if p := q.manifest; p != nil && q.accounts() && (q.topic.Compacted || p.CompactedEnd > 0) {
		a.compactedFrom = max(q.saved.CompactedEnd, q.view.MirroredEnd(p)) // A mirror also omits aborted records.
	}
	return a
}

// admitLocked queues the step of an admission, unless another one has overtaken it, or a redrive has revived a record that
// it has passed.
func (q *queue) admitLocked(a *admission) error {
	if a.from != q.draft.next || len(a.inherited) > 0 && len(a.inherited.Within(a.from, a.to).Without(q.inherited)) > 0 {
		return nil
	}
	if a.to > a.from {
		admit := &metav1.ShareAdmit{
			FromOffset: a.from, ToOffset: a.to, Records: a.records(),
			Compacted: a.compacted.Without(q.expired()).Count(), Expired: a.missing.Intersect(q.expired()).Count(),
		}
		if q.accounts() {
			admit.UnusableDueTimes = a.unusable
		}
		if _, err := q.submitLocked(&metav1.ShareStep{Operation: &metav1.ShareStep_Admit{Admit: admit}}); err != nil {
			return err
		}
		q.term.cfg.Metrics.count(q.key.Group, &[numEvents]int64{eventMalformed: a.unusable})
	}
	if q.draft.head = (head{}); a.to < q.end {
		q.draft.head = head{offset: a.to, dueMs: a.lastDueMs, exact: a.stopped}
	}
	return nil
}

// passInheritedLocked advances the next offset over records that an earlier generation has settled, without reading them.
func (q *queue) passInheritedLocked() error {
	to := min(q.inherited.Skip(q.draft.next), q.end)
	if to <= q.draft.next || !q.caughtUp {
		return nil
	}
	return q.admitLocked(&admission{from: q.draft.next, to: to})
}

func (a *admission) records() *metav1.ShareRecords {
	return &metav1.ShareRecords{Spans: a.spans, Keyed: a.keyed.proto(), KeyHashes: a.hashes}
}

// scan admits records from a read that starts at or before from. After an error, the admission must be discarded.
func (a *admission) scan(r *reading) error {
	a.resolve = r.resolve
	for _, b := range r.batchesFrom(a.from) {
		if b.visible && a.due >= max(a.wanted, 1) {
			return nil
		}
		end := min(b.NextOffset(), r.end)
		switch a.passMissing(b.BaseOffset()); {
		case b.visible:
			a.scanBatch(b, end)
		case b.ProducerID() != record.FillerProducerID: // A filler stands in for a removed record.
			a.to = end
		}
		if a.stopped {
			return a.err
		}
		a.passMissing(end)
	}
	a.passMissing(r.end)
	return nil
}

// passMissing advances over offsets that have no record.
func (a *admission) passMissing(to int64) {
	if to > a.to {
		for r := range a.inherited.Missing(max(a.to, a.compactedFrom), to) {
			a.compacted.Add(r.From, r.To)
		}
		for r := range a.inherited.Missing(a.to, to) {
			a.missing.Add(r.From, r.To)
		}
		a.to = to
	}
}

func (a *admission) scanBatch(b batch, end int64) {
	// The records of a batch share one time, and thus one span in each page.
	plain := status{state: available, dueMs: a.nowMs}
	redriven := b.ProducerID() < 0 && b.ProducerEpoch() == RedriveEpoch
	if ms := b.MaxTimestamp(); ms > 0 && !redriven { // A copy has the timestamp of its original.
		plain.dueMs = min(ms, a.nowMs)
	}
	if a.ordered && a.hashes == nil {
		a.hashes = make([]uint64, 0, min(a.wanted+int(b.NumRecords()), a.capacity, 1<<10))
	}
	if a.ordered && a.wanted > 0 || b.Sparse() || redriven || a.lettersOf != "" || a.delays && a.mayHaveDueTimes(b) {
		if b.visit(func(r record.Record) {
			if r.Offset >= a.to && r.Offset < end && !a.stopped {
				a.addRecord(&r, plain, redriven)
			}
		}) == nil {
			return
		}
		// Records that cannot be decoded are admitted without keys and due times. Their deliveries fail up to the limit.
	}
	for r := range a.inherited.Missing(a.to, end) {
		for c := range chunksOf(r.From, r.To) {
			if a.stopped || !a.add(c, plain) {
				return
			}
		}
	}
	if !a.stopped {
		a.to = end
	}
}

// mayHaveDueTimes spares the queues that delay no job the decoding of their records. A plan remembers the result,
// because small fetches admit the same batch many times.
func (a *admission) mayHaveDueTimes(b batch) bool {
	if a.hints != nil && a.hints.undatedEnd == b.NextOffset() {
		return false
	}
	found := b.MayContain(DeliverAtHeader)
	if !found && a.hints != nil {
		a.hints.undatedEnd = b.NextOffset()
	}
	return found
}

func (a *admission) addRecord(r *record.Record, s status, redriven bool) {
	a.passMissing(r.Offset)
	if a.inherited.Skip(r.Offset) > r.Offset || a.isForAnotherQueue(r, redriven) {
		a.to = r.Offset + 1
		if a.lettersOf != "" {
			a.foreign.Add(r.Offset, a.to)
		}
		return
	}
	usable := true
	if a.delays {
		if s, usable = a.schedule(r, s, redriven); a.err != nil {
			a.stopped = true
			return
		}
	}
	c := chunkOf(r.Offset)
	if !a.add(c, s) {
		return
	}
	if !usable {
		a.unusable++
	}
	if a.ordered && r.Key != nil && !s.dead() {
		a.keyed.add(c)
		a.hashes = append(a.hashes, xxhash.Sum64(r.Key))
	}
}

// isForAnotherQueue reports whether the group passes over a record. A redrive group must pass whatever is not a letter
// of its queue, or retention would keep those records for it.
func (a *admission) isForAnotherQueue(r *record.Record, redriven bool) bool {
	if a.lettersOf != "" {
		name, _ := r.LastHeader(deadletter.HeaderQueue)
		return string(name) != a.lettersOf
	}
	if !redriven {
		return false
	}
	name, ok := r.LastHeader(RedriveHeader)
	return ok && string(name) != a.group
}

// schedule applies the due time of a record to its status. The record is scheduled even if that time has passed, so that
// retention treats it alike whether it is read before or after it. A redrive writes a malformed due time only on
// request.
func (a *admission) schedule(r *record.Record, s status, redriven bool) (_ status, usable bool) {
	value, ok := r.LastHeader(DeliverAtHeader)
	if !ok {
		return s, true
	}
	dueMs, wellFormed := duetime.Parse(value, a.nowMs)
	inTime := a.retentionMs == fsm.Unlimited || a.retainedAt(r.Offset, dueMs)
	switch {
	case redriven && !wellFormed:
		return s, true
	case a.strict && !wellFormed:
		s = status{state: malformed}
	case a.letters && !inTime:
		s = status{state: tooLate}
	case dueMs > s.dueMs:
		s = status{state: scheduled, dueMs: dueMs}
	}
	return s, wellFormed && inTime
}

// retainedAt reports whether retention keeps a record until a time, counting from the upload of its segment.
//
// Retention deletes the segments of a page one by one, so a reference alone guarantees only the time of its first
// upload. That nearly always suffices, and the queue then does not depend on the object store for records in the local
// log.
func (a *admission) retainedAt(offset, dueMs int64) bool {
	suffices := func(sinceMs int64) bool { return dueMs-min(sinceMs, a.nowMs) <= a.retentionMs }
	if a.manifest == nil {
		return suffices(a.nowMs)
	}
	s, ok := a.manifest.FindSegment(offset)
	if !ok {
		return suffices(a.nowMs)
	}
	if s.Sealed() && !suffices(s.FirstUploadMs) && suffices(s.LastUploadMs) && a.resolve != nil {
		if s, a.err = a.resolve(s, offset); a.err != nil {
			return false
		}
	}
	firstMs, lastMs := s.UploadTimes()
	return suffices(firstMs) || !s.Sealed() && suffices(lastMs)
}

// add admits as many of some consecutive records as it may, and reports whether those were all.
func (a *admission) add(all chunk, s status) bool {
	c := all.lowest(a.capacity)
	if s.due(a.nowMs) {
		if a.due += c.size(); a.wanted == 0 {
			c.mask = 0
		}
	}
	a.to, a.lastDueMs, a.stopped = all.first()+int64(c.size()), s.dueMs, c != all
	a.capacity -= c.size()
	if n := len(a.spans) - 1; n >= 0 && a.spans[n].GetPage() == c.page && a.spans[n].GetDueMs() == s.dueMs && a.spans[n].GetState() == s.state {
		a.spans[n].Mask |= c.mask
	} else if c.mask != 0 {
		a.spans = append(a.spans, &metav1.ShareSpan{Page: c.page, Mask: c.mask, State: s.state, DueMs: s.dueMs})
	}
	return !a.stopped
}
