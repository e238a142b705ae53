package history

import (
	"slices"
	"strings"
)

// transactionChecker checks the invariants of transactions, which docs/internals/testing.md lists.
type transactionChecker struct {
	*checker
	log *transactionLog

	writes      map[string]*written // by value
	byPartition map[Partition][]*written
	// seen holds the offset at which a committed read first returned a write.
	seen map[*written]int64
	// committed holds the transactions that were acknowledged, and those of which a committed read returned a record.
	committed map[*Transaction]bool
}

func (c *checker) checkTransactions() {
	t := newTransactionChecker(c)
	t.checkOmissions()
	t.checkCycles()
	t.checkPipeline()
	t.checkGroupOffsets()
	t.checkFencing()
	t.checkEnds()
	t.checkLag()
}

// newTransactionChecker determines which transactions are committed, and reports the records that a read must not have
// returned.
func newTransactionChecker(base *checker) *transactionChecker {
	c := &transactionChecker{
		checker: base, log: &base.h.txns, writes: make(map[string]*written), byPartition: make(map[Partition][]*written),
		seen: make(map[*written]int64), committed: make(map[*Transaction]bool),
	}
	for _, t := range c.log.transactions {
		c.committed[t] = t.outcome == succeeded
		for _, w := range t.writes {
			if c.writes[w.Value] != nil {
				c.report(Misuse, w.Partition, "the value %q is not unique", w.Value)
			}
			c.writes[w.Value] = w
			c.byPartition[w.Partition] = append(c.byPartition[w.Partition], w)
		}
	}
	type position struct {
		Partition
		offset int64
	}
	values := make(map[position]string)
	for _, r := range c.log.reads {
		previous := r.from - 1
		for _, rec := range r.records {
			if rec.Offset <= previous {
				c.report(Reordered, r.partition, "%s got offset %d after %d at %s", r.reader, rec.Offset, previous, c.h.timeOf(r.end))
			}
			previous = rec.Offset
			if c.h.gaps[r.partition].Skip(rec.Offset) > rec.Offset {
				c.report(Reused, r.partition, "%s got %q at offset %d, which is in an offset gap", r.reader, rec.Value, rec.Offset)
			}
			at := position{r.partition, rec.Offset}
			if other, ok := values[at]; ok && other != rec.Value {
				c.report(Changed, r.partition, "offset %d held %q, but %s got %q at %s", rec.Offset, other, r.reader, rec.Value, c.h.timeOf(r.end))
			}
			values[at] = rec.Value
			c.observe(r, rec)
		}
	}
	return c
}

func (c *transactionChecker) observe(r *CommittedRead, rec Record) {
	w, when := c.writes[rec.Value], c.h.timeOf(r.end)
	switch {
	case w == nil || w.Partition != r.partition:
		c.report(Phantom, r.partition, "%s got %q at offset %d at %s, which is a marker or was never written", r.reader, rec.Value, rec.Offset, when)
		return
	case !w.by.mayCommit():
		c.report(AbortedRead, r.partition, "%s got %q at offset %d at %s, but %s was aborted or abandoned (%v)", r.reader, rec.Value, rec.Offset, when, w.by.name, w.by.err)
		return
	case w.by.commitAt > r.end:
		c.report(AbortedRead, r.partition, "%s got %q at offset %d at %s, but the commit of %s was requested only at %s",
			r.reader, rec.Value, rec.Offset, when, w.by.name, c.h.timeOf(w.by.commitAt))
	}
	if known := c.offsetOf(w); known >= 0 && known != rec.Offset {
		c.report(Duplicated, r.partition, "%q has offset %d, but %s got it at offset %d at %s", rec.Value, known, r.reader, rec.Offset, when)
		return
	}
	c.seen[w], c.committed[w.by] = rec.Offset, true
}

// offsetOf returns the offset of a write, or -1 if it is unknown.
func (c *transactionChecker) offsetOf(w *written) int64 {
	if offset, ok := c.seen[w]; ok {
		return offset
	}
	return w.offset
}

// visible reports whether committed readers must get a write. A recovery may lose any part of a transaction whose marker
// was not uploaded.
func (c *transactionChecker) visible(w *written) bool {
	_, seen := c.seen[w]
	return seen || w.uploaded || c.committed[w.by] && !w.by.inherited
}

// checkOmissions checks that every read has all committed records of its range. A final read covers all offsets, so a
// transaction is visible wholly or not at all.
func (c *transactionChecker) checkOmissions() {
	for _, r := range c.log.reads {
		if r.outcome != succeeded {
			continue
		}
		got := make(map[string]bool, len(r.records))
		for _, rec := range r.records {
			got[rec.Value] = true
		}
		for _, w := range c.byPartition[r.partition] {
			offset := c.offsetOf(w)
			if got[w.Value] || !c.visible(w) || !r.final && (offset < r.from || offset >= r.next) || c.replaced(w, r) {
				continue
			}
			kind := Lost
			if _, seen := c.seen[w]; !seen && w.by.outcome != succeeded {
				kind = Torn
			}
			c.report(kind, r.partition, "%s read from offset %d at %s and did not get %q (offset %d), although %s is committed",
				r.reader, r.from, c.h.timeOf(r.end), w.Value, offset, w.by.name)
		}
	}
}

// replaced reports whether compaction may have removed a write before a read, because a later committed record has the
// same key.
func (c *transactionChecker) replaced(w *written, r *CommittedRead) bool {
	return c.log.compacted[w.Partition.Topic] && slices.ContainsFunc(c.byPartition[w.Partition], func(later *written) bool {
		if later == w || later.Key != w.Key || !later.by.mayCommit() || later.by.commitAt > r.end {
			return false
		}
		// A final read must have the replacement itself. Before that, the replacement may have been replaced in turn
		// before anyone has learned its outcome.
		if _, seen := c.seen[later]; r.final && !seen {
			return false
		}
		if a, b := c.offsetOf(w), c.offsetOf(later); a >= 0 && b >= 0 {
			return a < b
		}
		return later.by.outcome != succeeded || !later.by.before(&w.by.span)
	})
}

// checkCycles checks that no committed transactions have read each other's writes (G1c).
func (c *transactionChecker) checkCycles() {
	done := make(map[*Transaction]bool)
	var path []*Transaction
	var visit func(t *Transaction)
	visit = func(t *Transaction) {
		if at := slices.Index(path, t); at >= 0 {
			var names []string
			for _, member := range path[at:] {
				names = append(names, member.name)
			}
			c.report(Cycle, Partition{t.name, -1}, "each of these transactions has read a write of the next one: %s, %s", strings.Join(names, ", "), t.name)
			return
		}
		if done[t] || !c.committed[t] {
			return
		}
		path = append(path, t)
		for _, value := range t.reads {
			if w := c.writes[value]; w != nil {
				visit(w.by)
			}
		}
		path, done[t] = path[:len(path)-1], true
	}
	for _, t := range c.log.transactions {
		visit(t)
	}
}

// outputs returns the visible outputs of the pipeline, by the value of their input.
func (c *transactionChecker) outputs() map[string][]*written {
	outputs := make(map[string][]*written)
	for _, t := range c.log.transactions {
		for _, w := range t.writes {
			if w.Input != "" && c.visible(w) {
				outputs[w.Input] = append(outputs[w.Input], w)
			}
		}
	}
	return outputs
}

// checkPipeline checks that each input has exactly one output. A recovery may repeat an input, but must not skip it.
func (c *transactionChecker) checkPipeline() {
	outputs := c.outputs()
	caughtUp := slices.ContainsFunc(c.log.reads, func(r *CommittedRead) bool { return r.final })
	for _, p := range sortedPartitions(c.byPartition) {
		for _, in := range c.byPartition[p] {
			if p.Topic != c.log.inputTopic || !c.visible(in) {
				continue
			}
			recent := slices.DeleteFunc(slices.Clone(outputs[in.Value]), func(w *written) bool { return w.by.inherited })
			switch {
			case len(recent) > 1:
				c.report(Duplicated, p, "the input %q (offset %d) has outputs from both %s and %s", in.Value, c.offsetOf(in), recent[0].by.name, recent[1].by.name)
			case len(outputs[in.Value]) == 0 && caughtUp:
				c.report(Skipped, p, "the input %q (offset %d) has no output", in.Value, c.offsetOf(in))
			}
		}
	}
}

// checkGroupOffsets checks that the pipeline's offsets commit together with its outputs.
func (c *transactionChecker) checkGroupOffsets() {
	attempts := make(map[string][]*Transaction) // by the value of the input
	for _, t := range c.log.transactions {
		for _, w := range t.writes {
			// If the history ends with a recovery, no final read reveals the unknown outcomes.
			if w.Input != "" && (c.visible(w) || c.h.recovery != nil && t.mayCommit()) {
				attempts[w.Input] = append(attempts[w.Input], t)
			}
		}
	}
	for _, o := range c.log.offsets {
		for _, in := range c.byPartition[o.partition] {
			offset, ok := c.seen[in]
			if !ok || o.outcome != succeeded {
				continue
			}
			requested := func(t *Transaction) bool { return t.commitAt < o.end }
			acknowledged := func(t *Transaction) bool {
				return t.outcome == succeeded && !t.inherited && t.end < c.h.leaseBefore(o.begin)
			}
			switch {
			case offset < o.offset && !slices.ContainsFunc(attempts[in.Value], requested):
				c.report(CommitPhantom, o.partition, "the group's offset was %d at %s, but no output of the input %q (offset %d) was committed",
					o.offset, c.h.timeOf(o.end), in.Value, offset)
			case offset >= o.offset && o.stable && slices.ContainsFunc(attempts[in.Value], acknowledged):
				c.report(CommitLost, o.partition, "the group's offset was %d at %s, although an output of the input %q (offset %d) was committed",
					o.offset, c.h.timeOf(o.end), in.Value, offset)
			}
		}
	}
}

// checkFencing checks that an instance commits nothing new after a later instance has initialized, or after a recovery.
func (c *transactionChecker) checkFencing() {
	for _, t := range c.log.transactions {
		old := t.instance
		if old == nil || t.inherited || !c.committed[t] {
			continue
		}
		if old.h != c.h {
			c.report(Zombie, Partition{old.id, -1}, "%s is committed, although its producer is from before the recovery", t.name)
			continue
		}
		for _, i := range c.log.instances {
			if i.id == old.id && i.outcome == succeeded && old.before(&i.span) && i.end < t.commitAt {
				c.report(Zombie, Partition{old.id, -1}, "%s is committed, although its commit was requested at %s and a newer instance was initialized at %s",
					t.name, c.h.timeOf(t.commitAt), c.h.timeOf(i.end))
				break
			}
		}
	}
}

// checkEnds checks that the last stable offset and the visible end never decrease, and that no part stays open.
func (c *transactionChecker) checkEnds() {
	for _, e := range c.log.ends {
		if e.lastStable >= 0 && e.lastStable < c.log.recoveredEnds[e.partition] {
			c.report(Hanging, e.partition, "the last stable offset was %d at %s, although the recovered records end at %d",
				e.lastStable, c.h.timeOf(e.end), c.log.recoveredEnds[e.partition])
		}
		for _, earlier := range c.log.ends {
			if earlier.partition == e.partition && earlier.before(&e.span) {
				c.compareEnds(earlier, e)
			}
		}
	}
}

func (c *transactionChecker) compareEnds(earlier, e *Ends) {
	// A deposed leader may respond until its lease ends, but it must not contradict itself.
	if earlier.end < c.h.leaseBefore(e.begin) || earlier.node == e.node && !c.restartedBetween(e.node, earlier.begin, e.end) {
		decreased := func(what string, from, to int64) {
			if to >= 0 && to < from {
				c.report(WatermarkDecreased, e.partition, "%s reported the %s %d at %s, but %s reported %d at %s",
					earlier.node, what, from, c.h.timeOf(earlier.end), e.node, to, c.h.timeOf(e.end))
			}
		}
		decreased("last stable offset", earlier.lastStable, e.lastStable)
		decreased("visible end", earlier.visibleEnd, e.visibleEnd)
	}
	since := c.h.timeOf(max(earlier.end, c.log.healedAt))
	if c.log.healedAt != 0 && e.lastStable >= 0 && e.lastStable < earlier.highWatermark && c.h.timeOf(e.begin)-since > c.log.closeWithin {
		c.report(Hanging, e.partition, "the part at offset %d was still open at %s, more than %s after %s", e.lastStable, c.h.timeOf(e.begin), c.log.closeWithin, since)
	}
}

// checkLag checks that a gRPC reader and a group that have read everything have no lag, whatever follows the last
// committed record.
func (c *transactionChecker) checkLag() {
	for _, r := range c.log.reads {
		var position int64
		if len(r.records) > 0 {
			position = r.records[len(r.records)-1].Offset + 1
		}
		if r.visibleEnd >= 0 && r.visibleEnd != position {
			c.report(Lagging, r.partition, "%s has read all records up to offset %d, but got the high watermark %d", r.reader, position, r.visibleEnd)
		}
	}
	for _, l := range c.log.lags {
		if l.lag != 0 {
			c.report(Lagging, l.partition, "the group has processed every input, but its lag is %d", l.lag)
		}
	}
}
