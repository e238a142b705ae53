package shard

import (
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

// droppedRetentionMs is how long a dropped partition is remembered, so that a late append cannot recreate it.
const droppedRetentionMs = 24 * 60 * 60 * 1000

// state is the shard's replicated state machine. It depends only on the applied entries. It is not safe for concurrent
// use and is guarded by replicaFSM.mu.
type state struct {
	// timeMs never goes backwards, so one leader with a wrong clock can move it ahead permanently. entryMs is the time
	// of the entry that is being applied, and is used where a time is later compared with a node's clock.
	timeMs, entryMs int64
	partitions      map[uint64]*partition
	producers       *producers
	fences          *fences
	dropped         map[uint64]int64
	// machines has one element for each registration. groups and transactions are two of them.
	machines     []hosted.Machine
	groups       *group.Registry
	transactions *txn.Registry
	// slots and transfers describe the moves that the shard has taken part in. transfers is indexed by the id of the move.
	slots     [fsm.GroupSlots]custody
	transfers map[uint64]*transfer
	// openParts is the number of open parts in all partitions.
	openParts int
	// pendingBytes is the size of the batches that are not uploaded yet.
	pendingBytes int64
	// recoveryID is the latest recovery for which the shard has been restored, or empty if there is none.
	recoveryID string
	// groupsIndex is the index of the last entry that may have changed committed offsets.
	groupsIndex uint64
	// transactionalOffsetsIndex is the index of the last entry that committed offsets within a transaction.
	transactionalOffsetsIndex uint64
}

// partition is the replicated part of one partition's log.
type partition struct {
	next     int64 // high watermark
	uploaded int64 // uploaded end: the offset after the last record in the object store
	// pending summarizes the batches between uploaded and next. It is used to compute how many bytes an upload removes
	// from the backlog, and how long the oldest batch has waited.
	pending []pendingRun
	// txns is nil if the partition has never had a transactional record.
	txns    *partitionTransactions
	custody custody
	// renameIndex is a metadata index at which the topic was in the trash, before its last restore under another name. It
	// is 0 if there was no such restore.
	renameIndex uint64
	// restartedAt is the index of the last entry at which a move discarded the partition's records. Snapshots omit it,
	// because only a checkpoint that is in progress needs it.
	restartedAt uint64
}

// pendingRun is the size and age of the batches in the offset range [base, end).
//
// Batches are added to the last run until it reaches pendingRunBytes, which keeps the number of runs small. A new run
// also starts once the last run is partly uploaded. While uploads keep up, a run is therefore never much older than its
// newest batch.
type pendingRun struct {
	base  int64
	end   int64
	bytes int64
	// sinceMs is the timestamp of the entry that stored the first batch. Batches restored from a snapshot get the
	// timestamp of the snapshot, because they are at least that old.
	sinceMs int64
}

const pendingRunBytes = 256 << 10

func newState() *state {
	s := &state{
		partitions: make(map[uint64]*partition),
		producers:  newProducers(),
		fences:     newFences(),
		dropped:    make(map[uint64]int64),
		transfers:  make(map[uint64]*transfer),
	}
	for _, r := range registrations {
		s.machines = append(s.machines, r.newMachine(s.slotSource()))
	}
	s.groups, s.transactions = find[*group.Registry](s.machines), find[*txn.Registry](s.machines)
	return s
}

// tick advances the state machine's clock to the timestamp of an entry. It then removes expired producers and forgets
// partitions that were dropped more than droppedRetentionMs ago. The clock never goes backwards.
func (s *state) tick(timeMs int64) {
	if timeMs <= s.timeMs {
		return
	}
	newMinute := timeMs/60_000 != s.timeMs/60_000
	s.timeMs = timeMs
	s.producers.expire(timeMs, s.inTransaction)
	s.fences.expire(timeMs)
	if !newMinute {
		return
	}
	s.groups.ExpireSaved(timeMs)
	for id, at := range s.dropped {
		if timeMs-at > droppedRetentionMs {
			delete(s.dropped, id)
		}
	}
}

// append applies one batch: it checks the batch's transaction, sequence and expected offset, and gives the batch its
// offset. A duplicate is recognized before the expected offset is checked, so the retry of a conditional append
// succeeds.
func (s *state) append(batch *AppendBatch) AppendResult {
	if s.isDropped(batch.PartitionID) {
		return AppendResult{Reason: reason.PartitionNotFound}
	}
	p := s.partitions[batch.PartitionID]
	if !p.in(held) {
		return AppendResult{Reason: reason.Moved}
	}
	if p == nil {
		p = &partition{}
	}
	if p.mayBeForFormerName(batch) {
		return AppendResult{Reason: reason.Moved}
	}
	b := batch.Data
	key := producerKey{batch.PartitionID, b.ProducerID()}
	if key.producerID >= 0 {
		if why := s.checkTransaction(p, key.producerID, batch.Transaction); why != reason.None {
			return AppendResult{Reason: why}
		}
		res := s.producers.check(key, b.ProducerEpoch(), b.BaseSequence(), b.NumRecords())
		if res.Reason == reason.UnknownProducer && s.producers.mayResume(key, b.ProducerEpoch(), batch.Rules) {
			res = AppendResult{}
		}
		if res.Reason != reason.None || res.Duplicate {
			return p.resultOutOfSequence(batch, res)
		}
	}
	if batch.ExpectedOffset != nil && *batch.ExpectedOffset != p.next {
		return AppendResult{Reason: reason.OffsetConflict, BaseOffset: p.next}
	}
	s.partitions[batch.PartitionID] = p
	base := s.assignOffsets(p, b)
	s.addToTransaction(p, base, batch.Transaction)
	if key.producerID >= 0 {
		stored := producerBatch{epoch: b.ProducerEpoch(), baseSequence: b.BaseSequence(), records: b.NumRecords(), baseOffset: base}
		if batch.Rules != NativeRules { // older versions also apply NativeRules batches and must reach the same state
			stored.maxTimestampMs = b.MaxTimestamp()
		}
		if producer := s.producers.record(key, s.timeMs, stored); batch.Rules == TrackedRules {
			s.producers.track(producer)
		}
		s.producers.evict(s.timeMs, s.openParts, s.inTransaction)
	}
	return AppendResult{BaseOffset: base}
}

// assignOffsets adds a batch to the end of a partition and returns its base offset.
func (s *state) assignOffsets(p *partition, b record.Batch) int64 {
	base := p.next
	p.next += int64(b.NumRecords())
	p.addPending(pendingRun{base: base, end: p.next, bytes: int64(len(b)), sinceMs: s.entryMs})
	s.pendingBytes += int64(len(b))
	return base
}

// inTransaction reports whether a producer has an open part in a partition.
func (s *state) inTransaction(key producerKey) bool {
	return s.partitions[key.partitionID].openPart(key.producerID) != nil
}

// addPending adds a batch to the last pending run, or starts a new run with it.
func (p *partition) addPending(batch pendingRun) {
	if k := len(p.pending) - 1; k >= 0 && p.pending[k].bytes < pendingRunBytes && p.pending[k].base >= p.uploaded {
		p.pending[k].end = batch.end
		p.pending[k].bytes += batch.bytes
		return
	}
	p.pending = append(p.pending, batch)
}

// pendingSinceMs returns the timestamp of the oldest batch that is not uploaded, or false if there is none. The
// remaining batches of a partly uploaded run keep the timestamp of that run.
func (s *state) pendingSinceMs() (sinceMs int64, ok bool) {
	for _, p := range s.partitions {
		if len(p.pending) > 0 && (!ok || p.pending[0].sinceMs < sinceMs) {
			sinceMs, ok = p.pending[0].sinceMs, true
		}
	}
	return sinceMs, ok
}

// markUploaded advances the uploaded ends of partitions. An end never decreases and never exceeds the high watermark.
func (s *state) markUploaded(ends []uploadedEnd) {
	for _, e := range ends {
		p := s.partitions[e.partitionID]
		if p != nil && p.txns != nil {
			p.txns.trim(e.end) // even if a snapshot has advanced the uploaded end, so that all replicas keep the same ranges
		}
		if p == nil || e.end <= p.uploaded {
			continue
		}
		p.uploaded = min(e.end, p.next)
		s.pendingBytes -= p.takePending()
	}
}

// takePending removes the runs that are fully uploaded and returns their total size.
func (p *partition) takePending() int64 {
	var taken int64
	k := 0
	for k < len(p.pending) && p.pending[k].end <= p.uploaded {
		taken += p.pending[k].bytes
		k++
	}
	p.pending = append(p.pending[:0], p.pending[k:]...)
	return taken
}

// pendingBytes returns the partition's contribution to state.pendingBytes.
func (p *partition) pendingBytes() (bytes int64) {
	for _, run := range p.pending {
		bytes += run.bytes
	}
	return bytes
}

// forgetPending removes a partition's batches from the upload backlog.
func (s *state) forgetPending(p *partition) {
	p.uploaded = p.next
	s.pendingBytes -= p.takePending()
}

// drop removes the partitions of deleted topics, together with their producers and hosted state.
func (s *state) drop(ids []uint64) {
	deleted := make(map[uint64]bool, len(ids))
	for _, id := range ids {
		deleted[id] = true
		s.dropped[id] = s.timeMs
		if p := s.partitions[id]; p != nil {
			s.forgetPending(p)
			s.openParts -= p.countedParts()
			delete(s.partitions, id)
		}
	}
	s.producers.drop(deleted)
	for _, m := range s.machines {
		m.Drop(deleted)
	}
}

// isDropped reports whether the partition was dropped because its topic was deleted.
func (s *state) isDropped(partitionID uint64) bool {
	_, ok := s.dropped[partitionID]
	return ok
}
