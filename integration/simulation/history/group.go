package history

import (
	"cmp"
	"slices"
)

// Commit is an offset commit by a consumer group.
type Commit struct {
	span
	group     string
	member    string
	partition Partition
	offset    int64
}

// Commit records the start of an offset commit by a member. The offsets that a group commits must never decrease.
func (h *History) Commit(group, member string, p Partition, offset int64) *Commit {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &Commit{span: h.beginLocked(), group: group, member: member, partition: p, offset: h.withoutGapsLocked(p, offset)}
	h.commits = append(h.commits, c)
	return c
}

// OK records that the commit succeeded.
func (c *Commit) OK() { c.finish(succeeded, nil, nil) }

// Fetch is a request for a group's committed offset.
type Fetch struct {
	span
	group     string
	node      string
	partition Partition
	offset    int64 // -1 if nothing was committed
}

// Committed records the start of a request to a node for a group's committed offset. The test must not delete or rewind
// the group.
func (h *History) Committed(group, node string, p Partition) *Fetch {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := &Fetch{span: h.beginLocked(), group: group, node: node, partition: p, offset: -1}
	h.fetches = append(h.fetches, f)
	return f
}

// OK records the returned offset, which is -1 if nothing is committed.
func (f *Fetch) OK(offset int64) {
	f.finish(succeeded, nil, func() { f.offset = f.h.withoutGapsLocked(f.partition, offset) })
}

type processing struct {
	at        int64
	group     string
	partition Partition
	records   []Record
}

// Processed records that a group has processed the given records. Call it before the group commits an offset beyond
// them. If a test calls Processed for a group, that group must start reading at offset 0.
func (h *History) Processed(group string, p Partition, records []Record) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.processed = append(h.processed, processing{h.tickLocked(), group, p, h.recordsLocked(p, records)})
}

type ownership struct {
	at            int64
	group, member string
	partition     Partition
	granted       bool
}

// Grant records that a partition was assigned to a member.
func (h *History) Grant(group, member string, p Partition) { h.recordOwnership(group, member, p, true) }

// Release records that a member no longer owns a partition, because the partition was revoked or lost, or the member
// has stopped.
func (h *History) Release(group, member string, p Partition) {
	h.recordOwnership(group, member, p, false)
}

func (h *History) recordOwnership(group, member string, p Partition, granted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ownerships = append(h.ownerships, ownership{h.tickLocked(), group, member, p, granted})
}

type groupPartition struct {
	group     string
	partition Partition
}

func (c *checker) checkOwnership() {
	owners := make(map[groupPartition]*ownership)
	for i := range c.h.ownerships {
		o := &c.h.ownerships[i]
		key := groupPartition{o.group, o.partition}
		owner := owners[key]
		switch {
		case !o.granted:
			if owner != nil && owner.member == o.member {
				delete(owners, key)
			}
		case owner != nil && owner.member != o.member:
			c.report(TwoOwners, o.partition, "group %s: %s was assigned the partition at %s, but %s had owned it since %s",
				o.group, o.member, c.h.timeOf(o.at), owner.member, c.h.timeOf(owner.at))
			owners[key] = o
		default:
			owners[key] = o
		}
	}
}

// checkCommits checks the committed offsets that nodes returned. A returned offset must not be lower than any offset
// that was committed or returned before the request started. In addition, some member must have tried to commit the
// returned offset.
func (c *checker) checkCommits() {
	byPartition := make(map[groupPartition][]*Commit)
	for _, op := range c.h.commits {
		key := groupPartition{op.group, op.partition}
		byPartition[key] = append(byPartition[key], op)
	}
	c.checkFetchesMonotonic()
	for _, f := range c.h.fetches {
		if f.outcome != succeeded {
			continue
		}
		tried := f.offset == -1
		var newest *Commit
		for _, op := range byPartition[groupPartition{f.group, f.partition}] {
			if op.offset == f.offset && op.begin < f.end && op.outcome != failed {
				tried = true
			}
			if op.outcome == succeeded && op.before(&f.span) && (newest == nil || op.offset > newest.offset) {
				newest = op
			}
		}
		if newest != nil && f.offset < newest.offset {
			c.report(CommitLost, f.partition, "group %s: %s committed offset %d, acknowledged at %s, but %s returned %d at %s",
				f.group, newest.member, newest.offset, c.h.timeOf(newest.end), f.node, f.offset, c.h.timeOf(f.end))
		}
		if !tried {
			c.report(CommitPhantom, f.partition, "group %s: %s returned committed offset %d at %s, which no member had committed",
				f.group, f.node, f.offset, c.h.timeOf(f.end))
		}
	}
}

// checkFetchesMonotonic checks that no request returns a lower offset than an earlier request did. Once a commit with
// an unknown outcome has been observed, it must persist.
func (c *checker) checkFetchesMonotonic() {
	var fetchesByEnd []*Fetch
	for _, f := range c.h.fetches {
		if f.outcome == succeeded {
			fetchesByEnd = append(fetchesByEnd, f)
		}
	}
	slices.SortFunc(fetchesByEnd, func(a, b *Fetch) int { return cmp.Compare(a.end, b.end) })
	highest := make(map[groupPartition]*Fetch) // the highest result among the fetches that ended before f started
	for _, f := range c.h.fetches {            // in the order in which they started
		for ; len(fetchesByEnd) > 0 && fetchesByEnd[0].before(&f.span); fetchesByEnd = fetchesByEnd[1:] {
			key := groupPartition{fetchesByEnd[0].group, fetchesByEnd[0].partition}
			if highest[key] == nil || fetchesByEnd[0].offset > highest[key].offset {
				highest[key] = fetchesByEnd[0]
			}
		}
		earlier := highest[groupPartition{f.group, f.partition}]
		if f.outcome == succeeded && earlier != nil && f.offset < earlier.offset {
			c.report(CommitLost, f.partition, "group %s: %s returned committed offset %d at %s, but %s returned %d at %s",
				f.group, earlier.node, earlier.offset, c.h.timeOf(earlier.end), f.node, f.offset, c.h.timeOf(f.end))
		}
	}
}

// checkSkipped checks that a group has processed every record below its committed offset at least once.
func (c *checker) checkSkipped() {
	first := make(map[groupPartition]map[int64]int64) // the event at which each offset was first processed
	tracked := make(map[string]bool)
	for _, p := range c.h.processed {
		key := groupPartition{p.group, p.partition}
		tracked[p.group] = true
		if first[key] == nil {
			first[key] = make(map[int64]int64)
		}
		for _, r := range p.records {
			if _, ok := first[key][r.Offset]; !ok {
				first[key][r.Offset] = p.at
			}
		}
	}
	for _, f := range c.h.fetches {
		for offset := int64(0); tracked[f.group] && f.outcome == succeeded && offset < f.offset; offset++ {
			at, ok := first[groupPartition{f.group, f.partition}][offset]
			if !ok || at > f.end {
				c.report(Skipped, f.partition, "group %s: %s reported at %s that offset %d is committed, but no member had processed offset %d",
					f.group, f.node, c.h.timeOf(f.end), f.offset, offset)
				break
			}
		}
	}
}

func (c *checker) checkLeaders() {
	type term struct {
		group  string
		number uint64
	}
	leaders := make(map[term]*leadership)
	for i := range c.h.leaderships {
		l := &c.h.leaderships[i]
		key := term{l.group, l.term}
		first := leaders[key]
		if first == nil {
			leaders[key] = l
		} else if first.node != l.node {
			c.report(TwoLeaders, Partition{Topic: l.group, Number: -1}, "%s was the leader in term %d at %s, and so was %s at %s",
				first.node, l.term, c.h.timeOf(first.at), l.node, c.h.timeOf(l.at))
		}
	}
}
