package history

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// queueChecker checks one queue. A client knows only the interval in which its request took effect, and it misses the
// deliveries whose responses were lost. The checker therefore reports only what no choice of these unknowns explains.
type queueChecker struct {
	*Queue
	report func(k Kind, p Partition, format string, args ...any)
	// byValue holds the deliveries of each job, in the order of their responses.
	byValue map[string][]*Delivery
}

// Check returns all violations, or nil if there are none. Call it after all recording has finished.
func (h *Queues) Check() []Violation {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := &checker{counts: make(map[violationKey]int)}
	for _, q := range h.queues {
		c := &queueChecker{Queue: q, byValue: make(map[string][]*Delivery), report: func(k Kind, p Partition, format string, args ...any) {
			all.report(k, p, "queue %s: %s", q.Name, fmt.Sprintf(format, args...))
		}}
		for _, d := range q.deliveries {
			c.byValue[d.Value] = append(c.byValue[d.Value], d)
		}
		for _, d := range q.deliveries {
			c.checkDelivery(d)
		}
		if q.drained != nil {
			c.checkDrained()
			c.checkLetters()
			c.checkAccounted()
		}
	}
	return all.violations
}

func (c *queueChecker) checkDelivery(d *Delivery) {
	p, job := d.Partition, c.h.jobs[d.Value]
	if job == nil || job.Partition != p {
		c.report(Phantom, p, "no writer has sent %s", d.describe())
		return
	}
	log, wasRead := c.h.logs[p]
	switch isFinal := wasRead && d.by.epoch == len(c.h.recoveries); {
	case isFinal && c.isForAnotherQueue(p, d.Offset):
		c.report(Phantom, p, "the redrive of another queue has written %s", d.describe())
	case c.Committed && d.by.end < job.committing:
		c.report(AbortedRead, p, "no commit was requested before %s", d.describe())
	case c.Committed && isFinal && !job.Removable && !slices.Contains(log, d.Record):
		c.report(AbortedRead, p, "the committed records do not include %s", d.describe())
	case c.Delays && c.h.start.Add(d.by.end).Before(job.Due) && !c.mayBeRedriven(d):
		c.report(Early, p, "%s was due at %s", d.describe(), job.Due.Sub(c.h.start))
	case d.Count < 1 || d.Count > c.Limit:
		c.report(WrongCount, p, "the limit is %d, but there was %s", c.Limit, d.describe())
	case d.Count > 1+c.maxCountBefore(d):
		c.report(WrongCount, p, "too few deliveries preceded %s", d.describe())
	}
	generation, newest := d.generations()
	if generation != newest {
		return
	}
	if r := c.resetOf(p, generation); d.by.epoch == 0 && d.Offset < r.offset && !c.mayBeRedriven(d) {
		c.report(Redelivered, p, "the reset to offset %d was followed by %s", r.offset, d.describe())
	}
	c.checkRedelivery(d)
	if c.Ordered && job.Key != "" && !c.mayBeRedriven(d) {
		c.checkKeyOrder(d, job.Key, generation)
	}
}

// checkKeyOrder checks that the earlier records with a delivery's key were settled.
func (c *queueChecker) checkKeyOrder(d *Delivery, key string, generation uint64) {
	p := d.Partition
	precedes := func(r Record) bool {
		job := c.h.jobs[r.Value]
		return r.Offset < d.Offset && job != nil && job.Key == key
	}
	var earlier []Record
	if d.by.epoch == len(c.h.recoveries) {
		earlier = c.ownRecords(p)
	}
	for _, other := range c.deliveries {
		switch {
		case !other.sharesStateWith(d) || !precedes(other.Record):
		case d.by.end < other.by.begin && !c.mayBeRedriven(other):
			c.report(Reordered, p, "%s overtook %s, which has the same key", d.describe(), other.describe())
			return
		case !c.h.jobs[other.Value].Removable:
			earlier = append(earlier, other.Record)
		}
	}
	for _, r := range earlier {
		if precedes(r) && !c.mayBeSettled(p, r, generation, d.by.end) {
			c.report(Reordered, p, "offset %d has the same key, and was unsettled during %s", r.Offset, d.describe())
			return
		}
	}
}

// checkDrained checks that the queue has skipped no record. It identifies records by their values, so neither a record nor a
// letter that a recovery has lost can stand in for one that remains.
func (c *queueChecker) checkDrained() {
	for _, p := range sortedPartitions(c.h.logs) {
		for _, r := range c.ownRecords(p) {
			if !c.mayBeSettled(p, r, c.drained[p].Newest, never) {
				c.report(Skipped, p, "there is no lag, but offset %d (%s) was neither accepted nor dead-lettered; it had %d deliveries", r.Offset, r.Value, len(c.byValue[r.Value]))
			}
		}
	}
}

func (c *queueChecker) isForAnotherQueue(p Partition, offset int64) bool {
	queue, isCopy := c.h.copies[p][offset]
	return isCopy && queue != c.Name
}

// ownRecords returns the remaining records that the queue must deliver.
func (c *queueChecker) ownRecords(p Partition) []Record {
	return slices.DeleteFunc(slices.Clone(c.h.logs[p]), func(r Record) bool { return c.isForAnotherQueue(p, r.Offset) })
}

// checkAccounted checks that the queue reports a drop for each acknowledged job that has neither an accept nor a letter with
// its payload. Unlike checkDrained, it covers the records that retention or compaction has removed.
func (c *queueChecker) checkAccounted() {
	missing := make(map[Partition][]string)
	for value, j := range c.h.jobs {
		if j.stored && !c.mayBeErased(j) && !slices.ContainsFunc(c.letters, func(l Letter) bool { return l.Value == value }) &&
			!slices.ContainsFunc(c.byValue[value], func(d *Delivery) bool { return d.mayBeAccepted(never) }) {
			missing[j.Partition] = append(missing[j.Partition], value)
		}
	}
	for _, p := range sortedPartitions(missing) {
		if slices.Sort(missing[p]); int64(len(missing[p])) > c.dropped[p] {
			c.report(Lost, p, "%d drops are reported, but %d jobs were neither accepted nor dead-lettered: %v", c.dropped[p], len(missing[p]), missing[p])
		}
	}
}

// mayBeErased reports whether compaction may have removed a job together with its automatic letter.
func (c *queueChecker) mayBeErased(j *Job) bool {
	remains := slices.ContainsFunc(c.h.logs[j.Partition], func(r Record) bool { return r.Value == j.Value })
	return c.Automatic && j.Compacted && !remains && c.mayHaveFailed(j.Value, never)
}

// mayBeAccepted reports whether a worker may have accepted a delivery by some time.
func (d *Delivery) mayBeAccepted(by time.Duration) bool {
	return slices.ContainsFunc(d.settlements, func(s *Settlement) bool { return s.action == Accept && s.begin <= by && s.outcome != failed })
}

// checkLetters checks that only failed records have letters, and that a redrive has brought them back.
func (c *queueChecker) checkLetters() {
	for _, l := range c.letters {
		p, written, deliveries := l.Partition, c.writtenAt(l), c.byValue[l.Value]
		if !slices.Contains(c.h.logs[p], l.Record) {
			continue
		}
		if !c.mayHaveFailed(l.Value, written+time.Millisecond) {
			c.report(Phantom, p, "offset %d has a letter from %s, but was neither rejected nor exhausted", l.Offset, written)
		}
		returned := slices.ContainsFunc(deliveries, func(d *Delivery) bool { return d.by.end >= written }) ||
			slices.ContainsFunc(c.letters, func(o Letter) bool { return o.Value == l.Value && o.Position != l.Position })
		if !returned && l.Position < c.redrivenBelow && c.resets[p] == nil && c.knowsLetters(l.Value, written) {
			c.report(Skipped, p, "a redrive has covered the letter from %s, but offset %d was not delivered again", written, l.Offset)
		}
	}
}

func (c *queueChecker) writtenAt(l Letter) time.Duration { return l.Written.Sub(c.h.start) }

// knowsLetters reports whether all letters that a job had at a time were read back.
func (c *queueChecker) knowsLetters(value string, at time.Duration) bool {
	if j := c.h.jobs[value]; c.Automatic && j != nil && j.Removable {
		return false
	}
	return c.HasDeadLetters && c.drained != nil && (len(c.h.recoveries) == 0 || at >= slices.Max(c.h.recoveries))
}

// resetOf returns the reset that started a generation, or the zero value for the first generation.
func (c *queueChecker) resetOf(p Partition, generation uint64) queueReset {
	if r := c.resets[p]; r != nil && generation > r.after {
		return *r
	}
	return queueReset{}
}

// mayBeSettled reports whether a generation had a reason to settle a record by some time.
func (c *queueChecker) mayBeSettled(p Partition, r Record, generation uint64, by time.Duration) bool {
	reset := c.resetOf(p, generation)
	// A recovery starts a new generation from a backup, which may or may not have the reset.
	recovered := len(c.h.recoveries) > 0 && by >= c.h.recoveries[0]
	accepted := slices.ContainsFunc(c.byValue[r.Value], func(d *Delivery) bool {
		oldest, newest := d.generations()
		return (recovered || oldest <= generation && generation <= newest) && d.mayBeAccepted(by)
	})
	switch {
	case accepted || r.Offset < reset.offset:
		return true
	case !c.knowsLetters(r.Value, by):
		return c.mayHaveFailed(r.Value, by)
	}
	return slices.ContainsFunc(c.letters, func(l Letter) bool {
		return l.Partition == p && l.Record == r && (recovered || reset.at <= c.writtenAt(l)) && c.writtenAt(l) <= by
	})
}

// mayHaveFailed reports whether a job may have been rejected or exhausted by some time.
func (c *queueChecker) mayHaveFailed(value string, by time.Duration) bool {
	count := c.unseenDeliveries(c.h.jobs[value].sent, by)
	for _, d := range c.byValue[value] {
		if slices.ContainsFunc(d.settlements, func(s *Settlement) bool { return s.action == Reject && s.begin <= by }) {
			return true
		}
		if d.by.begin <= by {
			count = max(count, d.Count+c.unseenDeliveries(d.by.begin, by))
		}
	}
	return count >= c.Limit
}

// mayBeRedriven reports whether a redrive may have caused a delivery. A redrive delivers the job of a letter, from any
// offset, and never another record that a recovery has put at the letter's offset.
func (c *queueChecker) mayBeRedriven(d *Delivery) bool {
	switch {
	case d.by.end < c.firstRedrive:
		return false
	case !c.knowsLetters(d.Value, d.by.end):
		return c.mayHaveFailed(d.Value, d.by.end)
	}
	return slices.ContainsFunc(c.letters, func(l Letter) bool {
		return l.Partition == d.Partition && (l.Value == d.Value || l.Value == "" && l.Offset == d.Offset) && c.writtenAt(l) <= d.by.end
	})
}

// unseenDeliveries returns how many deliveries of one record can have started and ended in an interval without reaching a
// worker. Each of them has either expired, or belongs to a failed request.
func (c *queueChecker) unseenDeliveries(from, to time.Duration) int {
	n := int((min(to, c.drainedAt) - from) / c.Lock)
	for _, f := range c.failures {
		if f.begin <= to && from <= f.end+c.Lock {
			n++
		}
	}
	return n
}

// maxCountBefore returns the highest count that a record can have had before a delivery.
func (c *queueChecker) maxCountBefore(d *Delivery) int {
	count := c.unseenDeliveries(c.h.jobs[d.Value].sent, d.by.end)
	for _, other := range c.byValue[d.Value] {
		if other != d && other.by.begin <= d.by.end {
			count++
		}
	}
	return count
}

// generations returns the range of the generations to which a delivery may belong.
func (d *Delivery) generations() (oldest, newest uint64) {
	before, after := d.by.before[d.Partition], d.by.after[d.Partition]
	return min(before.Oldest, after.Oldest), after.Newest
}

// sharesStateWith reports whether two deliveries are from one partition, and no reset or recovery can separate them.
func (d *Delivery) sharesStateWith(other *Delivery) bool {
	if d.Partition != other.Partition || d.by.epoch != other.by.epoch {
		return false
	}
	oldest, newest := d.generations()
	otherOldest, otherNewest := other.generations()
	return min(oldest, otherOldest) == max(newest, otherNewest)
}

func (d *Delivery) describe() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s to %s [%.3fs to %.3fs", d, d.by.worker, d.by.begin.Seconds(), d.by.end.Seconds())
	for _, s := range d.settlements {
		fmt.Fprintf(&b, "; %s at %.3fs: %s", s.action, s.begin.Seconds(), [...]string{unknown: "unknown", succeeded: "ok", failed: "lock lost"}[s.outcome])
	}
	return b.String() + "]"
}
