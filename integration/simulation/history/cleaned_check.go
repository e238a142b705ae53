package history

import (
	"maps"
	"slices"
	"time"
)

// cleanedChecker checks one CleanedLog.
type cleanedChecker struct {
	*checker
	*CleanedLog

	// successors maps an offset to the next record with the same key.
	successors map[int64]*writtenRecord
	// removedTombstones holds the offsets of the missing tombstones that no later record has replaced.
	removedTombstones map[int64]bool
}

func (c *checker) checkCleanedLogs() {
	for _, p := range sortedPartitions(c.h.cleaned) {
		l := c.h.cleaned[p]
		cc := &cleanedChecker{checker: c, CleanedLog: l, successors: l.findSuccessors(), removedTombstones: make(map[int64]bool)}
		cc.checkAppends()
		for _, s := range l.scans {
			for i := range s.pages {
				cc.checkProgress(&s.pages[i])
				cc.checkLogStart(&s.pages[i])
				cc.checkPageRecords(&s.pages[i])
			}
			cc.checkCurrentValues(s)
			cc.checkFinalScan(s)
		}
		c.h.removedTombstones += len(cc.removedTombstones)
	}
}

func (l *CleanedLog) findSuccessors() map[int64]*writtenRecord {
	successors, previous := make(map[int64]*writtenRecord), make(map[string]int64)
	for i := range l.records {
		r := &l.records[i]
		if offset, ok := previous[r.Key]; ok {
			successors[offset] = r
		}
		previous[r.Key] = r.Offset
	}
	return successors
}

func (c *cleanedChecker) timeOf(event int64) time.Duration { return c.checker.h.timeOf(event) }

// writtenBefore returns the record at an offset, or nil if its write had not started before an event.
func (c *cleanedChecker) writtenBefore(offset, event int64) *writtenRecord {
	if offset < 0 || offset >= int64(len(c.records)) || c.records[offset].op.begin > event {
		return nil
	}
	return &c.records[offset]
}

// ageAt returns an upper limit for the age of a record at an event.
func (c *cleanedChecker) ageAt(r *writtenRecord, event int64) time.Duration {
	return c.timeOf(event) - c.timeOf(r.op.begin)
}

func (c *cleanedChecker) checkAppends() {
	for _, op := range c.appends {
		if op.outcome == succeeded && op.ackedBase != op.base {
			c.report(Changed, c.partition, "the only writer had written %d records, but its next batch was acknowledged at offset %d at %s",
				op.base, op.ackedBase, c.timeOf(op.end))
		}
	}
}

// checkProgress checks that a response lets the consumer continue. Many clients hang if a response before the end of the
// log has no record.
func (c *cleanedChecker) checkProgress(p *receivedPage) {
	if p.Next < p.From || len(p.Records) == 0 && !p.IsLast() {
		c.report(Stuck, c.partition, "a read from offset %d on node %s at %s returned %d records and next offset %d, but the high watermark is %d",
			p.From, p.Node, c.timeOf(p.at), len(p.Records), p.Next, p.HighWatermark)
	}
}

// checkLogStart checks that retention explains the log start offset.
func (c *cleanedChecker) checkLogStart(p *receivedPage) {
	if p.LogStart == 0 {
		return
	}
	if r := c.writtenBefore(p.LogStart-1, p.at); r == nil || c.cleanup.Retention == 0 || c.ageAt(r, p.at) < c.cleanup.Retention {
		c.report(Lost, c.partition, "node %s reported log start offset %d at %s, but the record before it had not expired", p.Node, p.LogStart, c.timeOf(p.at))
	}
}

// checkPageRecords checks that a response has the written records in order, except for those that may be removed.
func (c *cleanedChecker) checkPageRecords(p *receivedPage) {
	next := p.From
	for _, got := range p.Records {
		switch want := c.writtenBefore(got.Offset, p.at); {
		case got.Offset < next || got.Offset >= p.Next:
			c.report(Reordered, c.partition, "node %s returned offset %d at %s, want one from %d to %d", p.Node, got.Offset, c.timeOf(p.at), next, p.Next-1)
			return
		case want == nil:
			c.report(Phantom, c.partition, "node %s returned offset %d at %s, before it was written", p.Node, got.Offset, c.timeOf(p.at))
		case got != want.KeyedRecord:
			c.report(Changed, c.partition, "offset %d was written as %s=%q, but node %s returned %s=%q at %s",
				got.Offset, want.Key, abbreviate(want.Value), p.Node, got.Key, abbreviate(got.Value), c.timeOf(p.at))
		}
		c.checkGap(p, next, got.Offset)
		next = got.Offset + 1
	}
	c.checkGap(p, next, p.Next)
}

// checkGap checks that compaction explains each offset in [from, to), which a response has skipped.
func (c *cleanedChecker) checkGap(p *receivedPage, from, to int64) {
	for offset := from; offset < to; offset++ {
		r := c.writtenBefore(offset, p.at)
		if r == nil {
			c.report(Gap, c.partition, "node %s skipped offset %d at %s, before it was written", p.Node, offset, c.timeOf(p.at))
			return
		}
		successor := c.successors[offset]
		switch {
		case c.cleanup.Compacted && successor != nil && successor.op.begin < p.at && !c.suspendedThroughout(successor.op.begin, p.at):
		case c.cleanup.Compacted && r.isTombstone() && c.ageAt(r, p.at) >= c.cleanup.DeleteRetention:
			c.removedTombstones[offset] = true
		default:
			c.report(Lost, c.partition, "node %s skipped offset %d at %s, but %s=%q, written at %s, had to be kept",
				p.Node, offset, c.timeOf(p.at), r.Key, abbreviate(r.Value), c.timeOf(r.op.begin))
		}
	}
}

// checkCurrentValues checks Kafka's guarantee for tombstones: a consumer that reads from the start to the end within
// DeleteRetention ends up with the current value of every key. A key is exempt if it was written again beyond the offset
// at which the consumer stopped, or if its value came from a node with lagging metadata, for which the guarantee does
// not hold.
func (c *cleanedChecker) checkCurrentValues(s *Scan) {
	if !c.cleanup.Compacted || len(s.pages) == 0 {
		return
	}
	last := &s.pages[len(s.pages)-1]
	if !last.IsLast() || c.timeOf(last.at)-c.timeOf(s.begin) > c.cleanup.DeleteRetention {
		return
	}
	type source struct {
		KeyedRecord

		page *receivedPage
	}
	table := make(map[string]source)
	for i := range s.pages {
		for _, r := range s.pages[i].Records {
			table[r.Key] = source{r, &s.pages[i]}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(table)) {
		seen := table[key]
		var current *writtenRecord
		for r := c.successors[seen.Offset]; r != nil && r.op.begin < last.at; r = c.successors[r.Offset] {
			current = r
		}
		if current != nil && current.Offset < last.Next && current.Value != seen.Value && !seen.page.Lagging {
			c.report(Stale, c.partition, "a consumer read up to offset %d between %s and %s, and kept %s=%q from offset %d on node %s at %s, "+
				"but missed %q at offset %d, written at %s", last.Next, c.timeOf(s.begin), c.timeOf(last.at), key, abbreviate(seen.Value), seen.Offset,
				seen.page.Node, c.timeOf(seen.page.at), abbreviate(current.Value), current.Offset, c.timeOf(current.op.begin))
		}
	}
}

func (c *cleanedChecker) checkFinalScan(s *Scan) {
	if !s.final {
		return
	}
	var reached int64
	if n := len(s.pages); n > 0 {
		reached = s.pages[n-1].Next
	}
	for _, op := range slices.Backward(c.appends) {
		if op.outcome == succeeded && op.next > reached {
			c.report(Lost, c.partition, "offset %d was acknowledged at %s, but the final scan at %s ends at offset %d",
				op.next-1, c.timeOf(op.end), c.timeOf(s.begin), reached)
			return
		}
	}
}

// RemovedTombstones returns how many tombstones the last Check found to be removed although no later record replaced them.
func (h *History) RemovedTombstones() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.removedTombstones
}
