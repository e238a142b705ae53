package shard

import (
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/record"
)

var _ raft.FSM = (*replicaFSM)(nil)

// applyResult is the result of applying one entry.
type applyResult struct {
	results []AppendResult
	// steps has one element for each step of an entry of kindSteps.
	steps []stepResult
	group group.Result
	// rejection is the reason why a consumer group command or a step of a move was rejected, or nil.
	rejection error
	// isMove is set for an entry of kindMove.
	isMove bool
	err    error
}

// replicaFSM adapts the state machine to raft.FSM. It applies entries to the state and maintains the index that readers
// use to find batches in the log.
type replicaFSM struct {
	shard uint32
	fatal func(error)
	// replicaID is written into snapshots together with the log index. If it is empty, snapshots omit the log index.
	replicaID string
	// wake receives a non-blocking signal after each applied entry.
	wake chan struct{}
	// transferAdded receives a non-blocking signal after the first entry of a move.
	transferAdded chan struct{}

	// appliedBytes is the size of the batches applied since the replica was opened.
	appliedBytes atomic.Int64
	// longBacklog is set if a partition may have reached maxPendingOffsets.
	longBacklog atomic.Bool
	// hasRenames is set if a partition may have a renameIndex.
	hasRenames atomic.Bool

	mu      sync.RWMutex
	state   *state
	local   *local
	waiters map[uint64]chan struct{} // closed when the partition's high watermark or uploaded end moves
	// watchers are called on the same events as waiters.
	watchers map[uint64][]*func()
	index    uint64 // last applied Raft index
	// snapshotIndex is the Raft index of the newest snapshot that this replica took.
	snapshotIndex uint64
	// snapshotBatches says which snapshots on disk may include batches.
	snapshotBatches snapshotBatches
	// beforeWrite, if set, is called before a snapshot is written. A checkpoint sets it for its own snapshot.
	beforeWrite func(*snapshot) error
	applyErr    error
	// leaderTerm returns the current term if this replica is the leader, and 0 otherwise.
	leaderTerm func() uint64
	// offsetGaps reads the metadata, so only counters may depend on it.
	offsetGaps func(partitionID uint64) offsetset.Set
	// observer counts the outcomes of transactions. It is nil unless the FSM belongs to a Shard.
	observer *transactionObserver
	// rebalances counts, by consumer group, the rebalances that completed while this replica was the leader.
	rebalances map[string]uint64
	// committedRecords counts, by consumer group and partition, how far commits advanced the offset while this
	// replica was the leader.
	committedRecords map[string]map[uint64]uint64
}

func newReplicaFSM(shard uint32, tailBytes int64, fatal func(error)) *replicaFSM {
	return &replicaFSM{
		shard:            shard,
		fatal:            fatal,
		wake:             make(chan struct{}, 1),
		transferAdded:    make(chan struct{}, 1),
		state:            newState(),
		local:            newLocal(tailBytes),
		waiters:          make(map[uint64]chan struct{}),
		watchers:         make(map[uint64][]*func()),
		leaderTerm:       func() uint64 { return 0 },
		offsetGaps:       func(uint64) offsetset.Set { return nil },
		rebalances:       make(map[string]uint64),
		committedRecords: make(map[string]map[uint64]uint64),
	}
}

// Apply applies one committed entry. An entry that this binary cannot decode is fatal to the node, because skipping it
// would make the replicas diverge.
func (f *replicaFSM) Apply(l *raft.Log) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.applyErr != nil {
		return applyResult{err: f.applyErr}
	}
	if f.local.firstIndex == 0 {
		f.local.firstIndex = l.Index
	}
	res := f.applyLocked(l)
	f.index = l.Index
	if res.err != nil {
		f.applyErr = res.err
		f.fatal(res.err)
	}
	signal(f.wake)
	return res
}

func (f *replicaFSM) applyLocked(l *raft.Log) applyResult {
	kind, timeMs, body, err := entryHeader(l.Data)
	if err != nil {
		return applyResult{err: entryError(f.shard, l.Index, err)}
	}
	f.state.tick(timeMs)
	f.state.entryMs = timeMs
	defer func() { f.state.entryMs = 0 }()
	var res applyResult
	switch kind {
	case kindAppend:
		res.results, err = f.applyAppendLocked(l.Index, body)
	case kindUploaded:
		err = f.applyUploadedLocked(body)
	case kindDrop:
		err = f.applyDropLocked(body)
		f.state.groupsIndex = l.Index
	case kindSeed:
		err = f.applySeedLocked(body)
	case kindGroup, kindOffsetCommit, kindMemberCommit, kindNumberedCommit:
		res, err = f.applyGroupLocked(l, kind, body)
	case kindSteps:
		res, err = f.applyStepsLocked(l, body)
	case kindMove:
		res, err = f.applyMoveLocked(l, body)
	case kindAdvance:
		err = f.applyAdvanceLocked(body)
	case kindForget, kindRestore:
		err = f.applyForgetLocked(kind, body)
	case kindRename:
		err = f.applyRenameLocked(body)
	}
	if err != nil {
		return applyResult{err: entryError(f.shard, l.Index, err)}
	}
	return res
}

func (f *replicaFSM) applyAppendLocked(index uint64, body []byte) ([]AppendResult, error) {
	f.appliedBytes.Add(int64(len(body)))
	var results []AppendResult
	end := entryHeaderBytes // position in the entry after the current batch
	err := eachAppendWithRules(body, func(i int, id uint64, b record.Batch, rules Rules) error {
		end += appendItemBytes + len(b)
		res := f.state.append(&AppendBatch{PartitionID: id, Data: b, Rules: rules})
		results = append(results, res)
		f.indexBatchLocked(batchPosition{index, i}, end-len(b), id, b, res)
		return nil
	})
	return results, err
}

// indexBatchLocked adds an applied batch to the local index. at is the index of the batch's first byte in its entry.
func (f *replicaFSM) indexBatchLocked(position batchPosition, at int, partitionID uint64, b record.Batch, res AppendResult) {
	if res.Reason != reason.None || res.Duplicate {
		f.local.rejected = append(f.local.rejected, position)
		return
	}
	m := memBatch{base: res.BaseOffset, data: b}
	f.local.addBatch(partitionID, position.index, m)
	f.local.addExtent(partitionID, position.index, at, m)
	if m.base/backlogCheckOffsets != m.next()/backlogCheckOffsets {
		f.updateLongBacklogLocked()
	}
	f.notifyLocked(partitionID)
}

func (f *replicaFSM) applyUploadedLocked(body []byte) error {
	ends, err := decodeUploaded(body)
	if err != nil {
		return err
	}
	f.state.markUploaded(ends)
	if f.longBacklog.Load() {
		f.updateLongBacklogLocked()
	}
	for _, e := range ends {
		f.local.unpin(e.partitionID, e.end)
		f.notifyLocked(e.partitionID)
	}
	return nil
}

func (f *replicaFSM) applyDropLocked(body []byte) error {
	ids, err := decodeDrop(body)
	if err != nil {
		return err
	}
	f.state.drop(ids)
	f.pruneGroupCountersLocked()
	for _, id := range ids {
		f.local.drop(id)
		f.notifyLocked(id)
	}
	return nil
}

func (f *replicaFSM) notifyLocked(id uint64) {
	if ch := f.waiters[id]; ch != nil {
		close(ch)
		delete(f.waiters, id)
	}
	for _, changed := range f.watchers[id] {
		(*changed)()
	}
}

// wakeWatchers signals all watchers.
func (f *replicaFSM) wakeWatchers() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id := range f.watchers {
		f.notifyLocked(id)
	}
}

// changedLocked returns a channel that is closed when the partition's high watermark or uploaded end moves.
func (f *replicaFSM) changedLocked(id uint64) <-chan struct{} {
	if f.state.isDropped(id) {
		return nil // It never changes again, so nothing would remove its channel.
	}
	ch := f.waiters[id]
	if ch == nil {
		ch = make(chan struct{})
		f.waiters[id] = ch
	}
	return ch
}

// Snapshot captures the current state. It runs on Raft's FSM goroutine, so it copies no batches. Pending batches are
// handled later, by the beforeWrite hook that the checkpoint sets.
func (f *replicaFSM) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.applyErr != nil {
		return nil, f.applyErr
	}
	sn := newSnapshot(f.shard, f.index, f.state)
	sn.refresh(f.state, f.local.pinned)
	if f.replicaID != "" {
		sn.log = f.local.save(f.replicaID, f.index)
	}
	sn.beforeWrite = f.beforeWrite
	f.snapshotIndex = f.index
	f.local.forcePoints()
	return sn, nil
}

// Restore replaces the state with the contents of a snapshot. Raft does not call other FSM methods concurrently, and
// readers block while the state is swapped.
func (f *replicaFSM) Restore(r io.ReadCloser) error {
	decoded, err := readSnapshot(r, f.shard)
	if err = errors.Join(err, r.Close()); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.state = decoded.state
	f.updateLongBacklogLocked()
	f.updateHasRenamesLocked()
	f.pruneGroupCountersLocked() // this replica never applies the deletions that the snapshot covers
	f.local = newLocal(f.local.tail.maxBytes)
	f.local.pinned = decoded.pinned
	f.snapshotBatches = inOldSnapshots // their contents are unknown after a restart
	if len(decoded.pinned) > 0 {
		f.snapshotBatches = inNewestSnapshot
	}
	if log := decoded.log; log != nil {
		f.index = log.last
		if log.replicaID == f.replicaID {
			f.local.resume(log)
		}
	}
	for id := range f.waiters {
		f.notifyLocked(id)
	}
	for id := range f.watchers {
		f.notifyLocked(id)
	}
	return nil
}

// partitionIDs returns the sorted ids of the partitions in the state.
func (f *replicaFSM) partitionIDs() []uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return slices.Sorted(maps.Keys(f.state.partitions))
}
