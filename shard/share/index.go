package share

import (
	"cmp"
	"iter"
	"math"
	"math/bits"

	"github.com/google/btree"
)

// index finds the records of a partition that are ready, dead or next to become due, without visiting the others. It
// depends on the clock, so only the leader's draft has one.
type index struct {
	nowMs int64
	// ready and dead have the numbers of the pages with such records.
	ready, dead *btree.BTreeG[int64]
	// delayed has the pages with delayed records, sorted by their earliest due time.
	delayed *btree.BTreeG[*page]
	counts  Counts
	// stale lists the pages that have changed since they were summarized.
	stale []*page
}

// summary has a page's records in each State, as of the index's time.
type summary struct {
	masks [Dead + 1]uint64
	// dueMs is the earliest due time of the delayed records.
	dueMs int64
}

// invalidate notes that a page has changed or was removed. x may be nil.
func (x *index) invalidate(pg *page) {
	if x != nil && !pg.stale {
		pg.stale = true
		x.stale = append(x.stale, pg)
	}
}

// reindex brings the index up to date, and creates it if necessary.
func (p *partition) reindex(nowMs int64) {
	if p.index == nil {
		p.index = &index{
			nowMs: math.MaxInt64, ready: newTree(cmp.Less[int64]), dead: newTree(cmp.Less[int64]),
			delayed: newTree(func(a, b *page) bool {
				return cmp.Or(cmp.Compare(a.summary.dueMs, b.summary.dueMs), cmp.Compare(a.number, b.number)) < 0
			}),
		}
	}
	x := p.index
	if nowMs < x.nowMs { // The index is new, or the clock was set back.
		for _, pg := range p.pages {
			x.invalidate(pg)
		}
	}
	x.nowMs = nowMs
	for _, pg := range x.stale {
		x.update(pg)
	}
	x.stale = nil
	for pg, ok := x.delayed.Min(); ok && pg.summary.dueMs <= nowMs; pg, ok = x.delayed.Min() {
		x.update(pg)
	}
}

func (x *index) update(pg *page) {
	before := pg.summary.masks
	if before[Delayed] != 0 {
		x.delayed.Delete(pg)
	}
	pg.summary, pg.stale = summarize(pg, x.nowMs), false
	after := pg.summary.masks
	if after[Delayed] != 0 {
		x.delayed.ReplaceOrInsert(pg)
	}
	list := func(numbers *btree.BTreeG[int64], s State) {
		if before[s] == 0 && after[s] != 0 {
			numbers.ReplaceOrInsert(pg.number)
		} else if before[s] != 0 && after[s] == 0 {
			numbers.Delete(pg.number)
		}
	}
	list(x.ready, Ready)
	list(x.dead, Dead)
	growth := func(s State) int64 { return int64(bits.OnesCount64(after[s]) - bits.OnesCount64(before[s])) }
	x.counts.add(Counts{Ready: growth(Ready), Locked: growth(Locked), Delayed: growth(Delayed), Blocked: growth(Blocked), Dead: growth(Dead)})
}

func summarize(pg *page, nowMs int64) summary {
	sum := summary{dueMs: math.MaxInt64}
	sum.masks[AnyState], sum.masks[Blocked] = pg.unsettled, pg.blocked
	for _, s := range pg.spans {
		switch mask := s.mask &^ pg.blocked; {
		case mask == 0:
		case s.state == locked:
			sum.masks[Locked] |= mask
		case s.dead():
			sum.masks[Dead] |= mask
		case s.due(nowMs):
			sum.masks[Ready] |= mask
		default:
			sum.masks[Delayed] |= mask
			sum.dueMs = min(sum.dueMs, s.dueMs)
		}
	}
	return sum
}

// inState iterates over the records in [from, to) that are in a state. The index must be up to date.
func (p *partition) inState(s State, from, to int64) iter.Seq2[*page, chunk] {
	return func(yield func(*page, chunk) bool) {
		var numbers *btree.BTreeG[int64]
		switch s {
		case Ready:
			numbers = p.index.ready
		case Dead:
			numbers = p.index.dead
		default:
			numbers = p.order
		}
		for pg := range p.pagesIn(numbers, from, to) {
			if c := (chunk{pg.number, pg.summary.masks[s]}).within(from, to); c.mask != 0 && !yield(pg, c) {
				return
			}
		}
	}
}

// hasReady reports whether a record in [from, to) is ready.
func (p *partition) hasReady(from, to int64) bool {
	for range p.inState(Ready, from, to) {
		return true
	}
	return false
}
