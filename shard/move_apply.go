package shard

import (
	"bytes"
	"slices"

	"github.com/hashicorp/raft"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// Rejections of move entries. The source retries after each of them, until the move is closed.
var (
	errMoveConflict = reason.Sentinel(reason.Moved, "another move of the same partitions or slots is newer, or its outcome is not applied yet")
	errMoveGap      = reason.Sentinel(reason.Moved, "the destination lacks records or state that precede those of the request")
)

func (f *replicaFSM) applyMoveLocked(l *raft.Log, body []byte) (res applyResult, err error) {
	m, batches, err := decodeMove(body)
	if err != nil {
		return res, err
	}
	a := moveApplier{replicaFSM: f, index: l.Index, id: m.GetMove(), batches: batches}
	switch t := f.state.transfers[a.id]; {
	case m.GetOp() == opFence:
		_, res.rejection = a.begin(m)
	case m.GetOp() == opCopy:
		f.appliedBytes.Add(int64(len(body)))
		res.rejection = a.copy(m)
		a.skip(len(a.batches))
	case t != nil:
		err = a.settle(t, m.GetOp() == opCommit)
	}
	res.isMove = true
	return res, err
}

// moveApplier applies one entry of kindMove. It must not depend on the uploaded ends, which a snapshot may have
// advanced early.
type moveApplier struct {
	*replicaFSM
	index, id uint64
	// batches are those that have not been visited. The local index needs to see each of them, in order.
	batches []entryBatch
}

// skip leaves the next n batches without offsets.
func (a *moveApplier) skip(n int) {
	for range n {
		a.visit(AppendResult{Duplicate: true})
	}
}

func (a *moveApplier) visit(res AppendResult) {
	b := &a.batches[0]
	a.indexBatchLocked(batchPosition{a.index, b.position}, b.at, b.PartitionID, b.Data, res)
	a.batches = a.batches[1:]
}

// begin returns the transfer of a move. For the move's first entry, it creates the transfer, and the partitions and
// slots start to leave or arrive.
func (a *moveApplier) begin(m *metav1.ShardMove) (*transfer, error) {
	s, incoming := a.state, m.GetOp() == opCopy
	if t := s.transfers[a.id]; t != nil && t.incoming == incoming {
		return t, nil
	}
	t := &transfer{incoming: incoming, partitions: slices.DeleteFunc(m.GetPartitionIds(), s.isDropped), slots: m.GetSlots(), sinceMs: s.entryMs}
	if s.transfers[a.id] != nil || !a.mayBegin(t) {
		return nil, errMoveConflict
	}
	s.transfers[a.id] = t
	next := leaving
	if incoming {
		next = arriving
	}
	for _, id := range t.partitions {
		if s.partitions[id] == nil {
			s.partitions[id] = &partition{}
		} else if incoming {
			a.restart(id, 0)
		}
	}
	a.setPhase(t, next)
	signal(a.transferAdded)
	return t, nil
}

// mayBegin reports whether a move is newer than every move that the shard has seen for the same partitions and slots,
// and whether the outcomes of those moves are applied.
func (a *moveApplier) mayBegin(t *transfer) bool {
	from := held
	if t.incoming {
		from = gone
	}
	conflicts := func(c custody) bool { return c.move >= a.id || c.phase != from }
	return !slices.ContainsFunc(t.partitions, func(id uint64) bool {
		p := a.state.partitions[id]
		return p != nil && conflicts(p.custody)
	}) && !slices.ContainsFunc(t.slots, func(slot uint32) bool {
		c := a.state.slots[slot]
		return c.move > 0 && conflicts(c)
	})
}

func (a *moveApplier) setPhase(t *transfer, next phase) {
	for _, id := range t.partitions {
		if p := a.state.partitions[id]; p != nil { // nil if the topic was deleted
			p.custody.move, p.custody.phase = a.id, next
			a.notifyLocked(id)
		}
	}
	for _, slot := range t.slots {
		a.state.slots[slot] = custody{move: a.id, phase: next}
	}
}

// restart discards the records of a partition that the shard does not serve, and continues it at an offset.
func (a *moveApplier) restart(id uint64, offset int64) {
	p := a.state.partitions[id]
	a.state.forgetPending(p)
	*p = partition{next: offset, uploaded: offset, custody: p.custody, restartedAt: a.index}
	a.local.drop(id)
}

// copy stores the batches and the part of the state in an entry. Once the state is complete, the move may finish at any
// moment, so later entries change nothing.
func (a *moveApplier) copy(m *metav1.ShardMove) error {
	t, err := a.begin(m)
	if err != nil || t.staged.complete() {
		return err
	}
	for _, run := range m.GetRuns() {
		if err := a.copyRun(run); err != nil {
			return err
		}
	}
	if m.GetState() == nil {
		return nil
	}
	if !t.staged.add(m.GetState()) {
		return errMoveGap
	}
	if t.staged.complete() && !a.matchesRecords(t) {
		t.staged = stagedState{}
		return errMoveGap
	}
	return nil
}

// copyRun appends the batches of a run that the partition does not have yet.
func (a *moveApplier) copyRun(run *metav1.ShardMoveRun) error {
	p, offset := a.state.partitions[run.GetPartitionId()], run.GetBaseOffset()
	switch {
	case !p.in(arriving) || p.custody.move != a.id: // the topic was deleted
		a.skip(int(run.GetBatches()))
		return nil
	case offset > p.next && !run.GetFollowsUpload():
		return errMoveGap
	case offset > p.next:
		a.restart(run.GetPartitionId(), offset)
	}
	for range run.GetBatches() {
		b := a.batches[0].Data
		if offset == p.next {
			a.visit(AppendResult{BaseOffset: a.state.assignOffsets(p, b)})
		} else {
			a.skip(1)
		}
		offset += int64(b.NumRecords())
	}
	return nil
}

// matchesRecords reports whether the staged state is valid, and each partition ends where the source has fenced it.
func (a *moveApplier) matchesRecords(t *transfer) bool {
	source, err := readSnapshot(bytes.NewReader(t.staged.data), a.shard)
	return err == nil && !slices.ContainsFunc(t.partitions, func(id uint64) bool {
		here, there := a.state.partitions[id], source.state.partitions[id]
		return here != nil && there != nil && here.next != there.next
	})
}

// settle applies the outcome of a move.
func (a *moveApplier) settle(t *transfer, finished bool) error {
	delete(a.state.transfers, a.id)
	switch {
	case t.incoming && finished:
		return a.install(t)
	case t.incoming:
		for _, id := range t.partitions {
			if a.state.partitions[id] != nil {
				a.restart(id, 0)
			}
		}
		a.setPhase(t, gone)
	case finished:
		a.release(t)
	default:
		a.setPhase(t, held)
	}
	return nil
}

// install opens the partitions and slots of a finished move at its destination.
func (a *moveApplier) install(t *transfer) error {
	decoded, err := readSnapshot(bytes.NewReader(t.staged.data), a.shard)
	if err != nil {
		return err // a move finishes only after matchesRecords has accepted these bytes
	}
	s, source := a.state, decoded.state
	a.setPhase(t, held)
	installed := make(map[uint64]bool, len(t.partitions))
	for _, id := range t.partitions {
		switch p, from := s.partitions[id], source.partitions[id]; {
		case p == nil:
		case from == nil: // the topic was deleted
			a.restart(id, 0)
			p.custody.phase = gone
		default:
			p.txns, p.renameIndex, installed[id] = from.txns, from.renameIndex, true
			s.openParts += p.countedParts()
		}
	}
	a.updateHasRenamesLocked()
	s.producers.adopt(source.producers, installed, s.timeMs)
	s.producers.evict(s.timeMs, s.openParts, s.inTransaction)
	for el := source.fences.order.Front(); el != nil; el = el.Next() {
		f := el.Value.(*fence)
		s.fences.raise(f.Ref, f.timeMs)
	}
	arrived := &hosted.Part{Partitions: installed, Slots: slots.SetOf(t.slots...)}
	for i, m := range s.machines {
		m.Adopt(source.machines[i], arrived, s.isDropped)
	}
	if arrived.HasSlots() {
		s.groupsIndex = a.index
		if source.transactionalOffsetsIndex > 0 {
			s.transactionalOffsetsIndex = a.index // the records that belong to these offsets may not be uploaded yet
		}
	}
	return nil
}

// release forgets what the source of a finished move no longer needs. It keeps the ends and the local index of each
// partition, so a reader with stale metadata still gets correct results below the fence.
func (a *moveApplier) release(t *transfer) {
	s, released := a.state, make(map[uint64]bool, len(t.partitions))
	for _, id := range t.partitions {
		if p := s.partitions[id]; p != nil {
			s.forgetPending(p)
			s.openParts -= p.countedParts()
			p.custody.leftAt, released[id] = p.next, true
			delete(a.local.pinned, id)
		}
	}
	s.producers.drop(released)
	a.setPhase(t, gone)
	left := &hosted.Part{Partitions: released, Slots: slots.SetOf(t.slots...)}
	for _, m := range s.machines {
		m.Release(left)
	}
	if left.HasSlots() {
		s.groupsIndex = a.index
		a.pruneGroupCountersLocked()
	}
}
