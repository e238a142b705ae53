package shard

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/txn"
)

var errPartitionDropped = reason.Sentinel(reason.PartitionNotFound, "the topic of the partition was deleted")

// stepsApplier applies one entry of kindSteps. It visits every batch exactly once and in order, because the local index
// must list the batches without offsets in log order.
type stepsApplier struct {
	*replicaFSM
	entry   *raft.Log
	batches []entryBatch
	// results has one element for each batch that has been visited.
	results []AppendResult
}

func (f *replicaFSM) applyStepsLocked(l *raft.Log, body []byte) (res applyResult, err error) {
	steps, batches, err := f.state.decodeSteps(body)
	if err != nil {
		return res, err
	}
	f.appliedBytes.Add(int64(len(body)))
	a := stepsApplier{replicaFSM: f, entry: l, batches: batches, results: make([]AppendResult, 0, len(batches))}
	res.steps = make([]stepResult, 0, len(steps))
	for i := range steps {
		st := &steps[i]
		a.appendUntil(st.position)
		res.steps = append(res.steps, a.applyStep(st))
		a.skipUntil(st.position + st.batches())
	}
	a.appendUntil(len(batches))
	res.results = a.results
	return res, nil
}

// next returns the first batch that has not been visited.
func (a *stepsApplier) next() *entryBatch { return &a.batches[len(a.results)] }

// visit records the result of the next batch.
func (a *stepsApplier) visit(res AppendResult) {
	b := a.next()
	a.indexBatchLocked(batchPosition{a.entry.Index, b.position}, b.at, b.PartitionID, b.Data, res)
	a.results = append(a.results, res)
}

func (a *stepsApplier) appendUntil(position int) {
	for len(a.results) < position {
		a.visit(a.state.append(&a.next().AppendBatch))
	}
}

// skipUntil leaves batches without offsets. They belong to a step that did not use them.
func (a *stepsApplier) skipUntil(position int) {
	for len(a.results) < position {
		a.visit(AppendResult{Duplicate: true})
	}
}

func (a *stepsApplier) applyStep(st *step) (o stepResult) {
	switch {
	case st.command != nil && !a.holdsCommand(st), st.hosted != nil && !a.holdsHosted(st.hosted):
		o.Rejection = ErrMoved
	case st.command != nil:
		o.Outcome = a.state.transactions.Apply(a.state.entryMs, st.command, func() error { return a.prepare(st) })
		a.observer.decided(a.entry.Term, o.Decision)
		if d, m := o.Decision, st.marker; d != nil && m != nil && d.Ref == m.Ref && d.Commit == m.Commit {
			a.state.transactions.Delivered(&txn.Marker{Ref: m.Ref, Commit: m.Commit, Participants: a.mark(st)})
		}
	case st.marker != nil:
		// The coordinator forgets a decision once it is delivered, so a participant that has moved is not a success.
		if a.mark(st).Len() < st.marker.Len() {
			o.Rejection = ErrMoved
		}
	case slices.ContainsFunc(st.hosted.Partitions, a.state.isDropped):
		o.Rejection = errPartitionDropped
	case st.hosted.Transaction != nil && a.state.fences.covers(txn.RefFromProto(st.hosted.Transaction)):
		o.Rejection = txn.ErrFenced
	default:
		o.hosted, o.Rejection = st.hosted.Apply(hosted.Entry{TimeMs: a.state.entryMs, Dropped: a.state.isDropped})
	}
	return o
}

// holdsCommand reports whether the shard holds the transactional id of a step's command, and everything that the command
// writes to. The step's marker is optional, because the coordinator delivers whatever it leaves out.
func (a *stepsApplier) holdsCommand(st *step) bool {
	return a.state.holdsGroup(txn.RoutingKey(st.command.ID)) && (st.offsets == nil || a.state.holdsGroup(st.offsets.Group)) &&
		!slices.ContainsFunc(a.batches[st.position:st.position+st.writes], func(b entryBatch) bool {
			return !a.state.holdsPartition(b.PartitionID) || a.state.partitions[b.PartitionID].mayBeForFormerName(&b.AppendBatch)
		})
}

// holdsHosted reports whether the shard holds everything that the step of a hosted.Stepper changes.
func (a *stepsApplier) holdsHosted(st *hosted.Step) bool {
	return !slices.ContainsFunc(st.Keys, func(key string) bool { return !a.state.holdsGroup(key) }) &&
		!slices.ContainsFunc(st.Partitions, func(id uint64) bool { return !a.state.holdsPartition(id) })
}

// prepare stores the writes and offsets of a native transaction that is about to commit. If it fails, the transaction
// is aborted, and the coordinator sends markers for the writes that were stored.
func (a *stepsApplier) prepare(st *step) error {
	for len(a.results) < st.position+st.writes {
		b := a.next()
		res := a.state.append(&b.AppendBatch)
		a.visit(res)
		if res.Reason != reason.None {
			return reason.New(res.Reason, "the write to partition id %d was rejected with %s", b.PartitionID, res.Reason)
		}
	}
	if st.offsets == nil {
		return nil
	}
	err := a.applyCommitLocked(a.entry.Term, st.offsets)
	if err == nil {
		a.state.groupsIndex, a.state.transactionalOffsetsIndex = a.entry.Index, a.entry.Index
	}
	return err
}

// mark closes the parts that the step's marker names, and fences the transaction whether or not it has any. It
// returns the participants that the shard holds, because it changes no others.
func (a *stepsApplier) mark(st *step) (marked txn.Participants) {
	m := st.marker
	marked = a.state.heldOf(m.Participants)
	a.state.fences.raise(m.Ref, a.state.timeMs)
	a.skipUntil(st.position + st.writes)
	open := a.state.openParts
	for range m.Partitions {
		b := a.next()
		a.visit(a.state.appendMarker(b.PartitionID, m, b.Data))
	}
	closed := open - a.state.openParts
	for _, name := range marked.Groups {
		offsets := a.state.groups.PendingOffsets(name, m.Ref)
		closed += min(len(offsets), 1)
		counted := a.countCommitLocked(a.entry.Term, name, offsets)
		a.state.groups.EndPending(a.state.timeMs, name, m.Ref, m.Commit)
		if m.Commit && len(offsets) > 0 {
			counted()
			a.state.groupsIndex, a.state.transactionalOffsetsIndex = a.entry.Index, a.entry.Index
		}
	}
	a.observer.marked(a.entry.Term, m, closed)
	return marked
}
