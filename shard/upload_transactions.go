package shard

import (
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// transactionsAtCut returns a copy of what the partition knows about the transactions from its uploaded end on, or nil if
// it has had none.
func (p *partition) transactionsAtCut() *segment.Transactions {
	if p.txns == nil {
		return nil
	}
	t := &segment.Transactions{DataEnd: p.txns.dataEnd}
	t.Aborted = slices.Clone(p.txns.aborted[p.txns.abortedFrom(p.uploaded):])
	for _, o := range p.txns.open {
		t.Open = append(t.Open, record.OpenPart{ProducerID: o.Producer.ID, Epoch: o.Producer.Epoch, First: o.first})
	}
	return t
}

// transactionsOf returns the transactions for the segment that holds run. The run may end before the state in atCut does,
// because the size of an upload is limited. atCut may be nil.
func transactionsOf(atCut *segment.Transactions, p *fsm.Partition, run memRun) *segment.Transactions {
	if atCut == nil || len(run) == 0 {
		return nil
	}
	base, end := run[0].base, run[len(run)-1].next()
	t := &segment.Transactions{DataEnd: atCut.DataEnd}
	t.Aborted = segment.UniteRanges(slices.DeleteFunc(slices.Clone(atCut.Aborted), func(r record.AbortedRange) bool { return r.First >= end || r.Last < base }))
	t.Open = slices.DeleteFunc(slices.Clone(atCut.Open), func(o record.OpenPart) bool { return o.First >= end })
	if t.DataEnd > end {
		t.DataEnd = dataEndOf(&t.Lists, p, run)
	}
	return t
}

// dataEndOf returns the offset after the newest record, up to the end of run, that is committed or not transactional.
func dataEndOf(lists *segment.Lists, p *fsm.Partition, run memRun) int64 {
	openFrom := make(map[int64]int64, len(lists.Open))
	for _, o := range lists.Open {
		openFrom[o.ProducerID] = o.First
	}
	aborted := record.NewAbortedSet(lists.Aborted)
	for _, m := range slices.Backward(run) {
		b := m.data
		first, open := openFrom[b.ProducerID()]
		if !b.Transactional() || !b.Control() && (!open || m.base < first) && !aborted.Contains(b.ProducerID(), m.base) {
			return m.next()
		}
	}
	// A part that was open in the previous segment may have been committed since. Its end is unknown, so the result is
	// then an upper limit, which never hides a record.
	if previous, ok := p.FindSegment(run[0].base - 1); ok && previous.EndOffset == run[0].base && !previous.Transactions.HasOpen {
		return previous.DataEnd()
	}
	return run[0].base
}
