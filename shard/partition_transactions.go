package shard

import (
	"fmt"
	"slices"
	"sort"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

// retainedRanges is how many aborted ranges a partition keeps after their markers are uploaded. They let a consumer
// that is slightly behind the uploaded end read without the object store.
const retainedRanges = 128

// partitionTransactions is the replicated state of a partition that has had transactional records.
type partitionTransactions struct {
	// open is sorted by first offset. It has at most one part for each producer id.
	open []part
	// aborted is sorted by last offset. It lists every range whose last offset is at least completeFrom.
	aborted      []record.AbortedRange
	completeFrom int64
	// dataEnd is the offset after the newest record that is committed or not transactional.
	dataEnd int64
}

// part describes the batches of an undecided transaction in one partition.
type part struct {
	txn.Ref
	// first is the offset of the first batch, and end is the offset after the newest one.
	first, end int64
	// sinceMs is the time of the entry that stored the first batch.
	sinceMs int64
	// restored is set if the topic was restored from the trash while the part was open. The marker then forgets the
	// producer, as the restore has done with all others.
	restored bool
}

// openPart returns the open part of a producer id, or nil. p may be nil.
func (p *partition) openPart(producerID int64) *part {
	if p == nil || p.txns == nil {
		return nil
	}
	for i := range p.txns.open {
		if p.txns.open[i].Producer.ID == producerID {
			return &p.txns.open[i]
		}
	}
	return nil
}

// bounds returns the ends of the partition. p may be nil. An arriving partition appears to be empty, because it does not
// know yet which of its records are aborted.
func (p *partition) bounds() Bounds {
	switch {
	case p == nil || p.in(arriving):
		return Bounds{}
	case p.txns == nil:
		return Bounds{HighWatermark: p.next, LastStable: p.next, DataEnd: p.next}
	case len(p.txns.open) == 0:
		return Bounds{HighWatermark: p.next, LastStable: p.next, DataEnd: p.txns.dataEnd}
	default:
		return Bounds{HighWatermark: p.next, LastStable: p.txns.open[0].first, DataEnd: p.txns.dataEnd}
	}
}

// checkTransaction returns the reason why a batch of a producer may not be stored, given the open parts and the fences.
// ref is nil if the batch is not transactional.
func (s *state) checkTransaction(p *partition, producerID int64, ref *txn.Ref) reason.Reason {
	open := p.openPart(producerID)
	switch {
	case ref != nil && s.fences.covers(*ref):
		// The marker overtook the batch. The batch would open a part that no marker closes.
		return reason.ProducerFenced
	case open == nil:
		return reason.None
	case ref == nil || ref.ID != open.ID:
		return reason.InvalidTransactionState
	case ref.Compare(open.Name) < 0:
		return reason.ProducerFenced
	case ref.Compare(open.Name) > 0:
		return reason.ConcurrentTransactions
	default:
		return reason.None
	}
}

// addToTransaction records that the batch between base and p.next was stored. ref is nil if it is not transactional.
func (s *state) addToTransaction(p *partition, base int64, ref *txn.Ref) {
	if ref == nil {
		if p.txns != nil {
			p.txns.dataEnd = p.next
		}
		return
	}
	if open := p.openPart(ref.Producer.ID); open != nil {
		open.end = p.next
		return
	}
	if p.txns == nil {
		p.txns = &partitionTransactions{dataEnd: base}
	}
	p.txns.open = append(p.txns.open, part{Ref: *ref, first: base, end: p.next, sinceMs: s.entryMs})
	s.openParts++
}

// appendMarker stores a control batch if the partition has an open part of the marker's transaction. Otherwise the
// batch gets no offset, so a repeated or late marker changes nothing.
func (s *state) appendMarker(partitionID uint64, m *txn.Marker, b record.Batch) AppendResult {
	p := s.partitions[partitionID]
	open := p.openPart(m.Producer.ID)
	if open == nil || open.Ref != m.Ref || !p.in(held) {
		return AppendResult{Duplicate: true}
	}
	base := s.assignOffsets(p, b)
	if m.Commit {
		p.txns.dataEnd = max(p.txns.dataEnd, open.end)
	} else {
		p.txns.aborted = append(p.txns.aborted, record.AbortedRange{ProducerID: m.Producer.ID, First: open.first, Last: base})
	}
	if open.restored {
		s.producers.forgetKey(producerKey{partitionID, m.Producer.ID})
	}
	p.txns.open = slices.DeleteFunc(p.txns.open, func(o part) bool { return o.Ref == m.Ref })
	s.openParts--
	return AppendResult{BaseOffset: base}
}

// abortedFrom returns the index of the first range whose marker is at or after offset.
func (t *partitionTransactions) abortedFrom(offset int64) int {
	return sort.Search(len(t.aborted), func(i int) bool { return t.aborted[i].Last >= offset })
}

// trim drops the oldest ranges whose markers are below the uploaded end. The object store lists them.
func (t *partitionTransactions) trim(uploaded int64) {
	if n := t.abortedFrom(uploaded) - retainedRanges; n > 0 {
		t.completeFrom = max(t.completeFrom, t.aborted[n-1].Last+1)
		t.aborted = slices.Clone(t.aborted[n:])
	}
}

// proto returns the state in its form in a snapshot. t may be nil.
func (t *partitionTransactions) proto() *metav1.ShardPartitionTransactions {
	if t == nil {
		return nil
	}
	out := &metav1.ShardPartitionTransactions{CompleteFrom: t.completeFrom, DataEnd: t.dataEnd}
	for _, o := range t.open {
		out.Open = append(out.Open, &metav1.ShardOpenPart{
			Transaction: o.Proto(), FirstOffset: o.first, EndOffset: o.end, TimeMs: o.sinceMs, Restored: o.restored,
		})
	}
	for _, r := range t.aborted {
		out.Aborted = append(out.Aborted, &metav1.ShardAbortedRange{ProducerId: r.ProducerID, FirstOffset: r.First, LastOffset: r.Last})
	}
	return out
}

// partitionFromProto returns a partition from a snapshot or a seed entry.
func partitionFromProto(in *metav1.ShardPartition) (*partition, error) {
	p := &partition{next: in.GetNextOffset(), uploaded: in.GetUploadedEndOffset(), renameIndex: in.GetRenameIndex()}
	if p.uploaded < 0 || p.uploaded > p.next {
		return nil, fmt.Errorf("partition id %d has invalid offsets: uploaded end %d, next %d", in.GetPartitionId(), p.uploaded, p.next)
	}
	var err error
	if p.custody, err = custodyFromProto(in.GetCustody()); err != nil {
		return nil, fmt.Errorf("partition id %d: %w", in.GetPartitionId(), err)
	}
	saved := in.GetTransactions()
	if saved == nil {
		return p, nil
	}
	p.txns = &partitionTransactions{completeFrom: saved.GetCompleteFrom(), dataEnd: saved.GetDataEnd()}
	valid, previous := p.txns.dataEnd <= p.next, int64(-1)
	for _, o := range saved.GetOpen() {
		p.txns.open = append(p.txns.open, part{
			Ref: txn.RefFromProto(o.GetTransaction()), first: o.GetFirstOffset(), end: o.GetEndOffset(), sinceMs: o.GetTimeMs(),
			restored: o.GetRestored(),
		})
		valid, previous = valid && previous < o.GetFirstOffset() && o.GetFirstOffset() < o.GetEndOffset() && o.GetEndOffset() <= p.next, o.GetFirstOffset()
	}
	previous = -1
	for _, r := range saved.GetAborted() {
		p.txns.aborted = append(p.txns.aborted, record.AbortedRange{ProducerID: r.GetProducerId(), First: r.GetFirstOffset(), Last: r.GetLastOffset()})
		valid, previous = valid && previous < r.GetLastOffset() && r.GetFirstOffset() < r.GetLastOffset(), r.GetLastOffset()
	}
	if !valid {
		return nil, fmt.Errorf("partition id %d has transactions that are out of order or beyond its next offset %d", in.GetPartitionId(), p.next)
	}
	return p, nil
}

// addPartition adds a partition from a snapshot or a seed entry.
func (s *state) addPartition(id uint64, p *partition) {
	s.partitions[id] = p
	s.openParts += p.countedParts()
}
