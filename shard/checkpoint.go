package shard

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// checkpointTick is the interval at which the size of the local log is checked.
	checkpointTick = time.Second
	// maxPinnedBytes limits the total size of the pending batches that a snapshot may include.
	maxPinnedBytes = 64 << 20
)

// errStateReplaced means that a snapshot from the leader replaced the state during a checkpoint.
var errStateReplaced = errors.New("state was replaced by the leader's snapshot")

// SetLogLimits changes the log size that triggers a checkpoint, and how much of the log a checkpoint keeps.
func (s *Shard) SetLogLimits(checkpointBytes, retainBytes int64) {
	s.checkpointBytes.Store(checkpointBytes)
	s.replica.SetRetainBytes(retainBytes)
}

// runCheckpoints takes a checkpoint whenever the local log has grown too large, or records are about to expire. It runs
// on every replica.
func (s *Shard) runCheckpoints(ctx context.Context) {
	var retainedBytes int64 // bytes up to the snapshot index that the last checkpoint did not truncate
	pace := expiryPacer{step: s.expiry.step}
	var warnedAt time.Time
	for pause.For(ctx, pause.Aligned(checkpointTick)) == nil {
		start := time.Now()
		bytes, limit := s.replica.LogBytes(), s.checkpointBytes.Load()
		tooLarge := bytes > limit && bytes-retainedBytes >= limit/4
		expiring := !tooLarge && pace.allows(start) && s.expiryNeedsCheckpoint()
		if expiring {
			// A failed write of the snapshot would stop the node, which is worse than keeping the records for longer.
			if err := s.cfg.Budget.checkSnapshot(min(s.PendingBytes(), maxPinnedBytes)); err != nil {
				expiring = false
				if start.Sub(warnedAt) >= time.Minute {
					warnedAt = start
					s.log.Warn("failed to checkpoint the shard; retrying", "error", err, "log_bytes", bytes)
				}
			}
		}
		if !tooLarge && !expiring {
			retainedBytes = min(retainedBytes, bytes)
			continue
		}
		growth, err := s.checkpoint(ctx, limit)
		if err != nil {
			if ctx.Err() == nil {
				s.log.Warn("failed to checkpoint the shard; retrying", "error", err, "log_bytes", bytes)
			}
			continue
		}
		if expiring {
			pace.record(start, s.replica.TruncatableIndex())
		}
		remainingBytes := s.replica.LogBytes()
		retainedBytes = remainingBytes - growth
		if remainingBytes < bytes+growth {
			s.log.Info("shard checkpoint truncated the log", "log_bytes_before", bytes+growth, "log_bytes", remainingBytes)
		}
	}
}

// runReclaimSpace deletes the log's unused files when the disk is full. It runs in its own goroutine because the
// checkpoint goroutine may be blocked waiting for uploads.
func (s *Shard) runReclaimSpace(ctx context.Context) {
	for pause.For(ctx, pause.Aligned(checkpointTick)) == nil {
		if errors.Is(s.cfg.Budget.checkDisk(), ErrDiskFull) && s.replica.RemoveSpareFiles() != nil {
			return // the replica is closing or the node is exiting
		}
	}
}

// checkpoint takes a Raft snapshot and lets Raft truncate the log up to it. It returns the number of bytes by which the
// log grew in the meantime.
//
// The snapshot is normally written only after all of its batches are uploaded. If the log grows by maxGrowth bytes
// without upload progress, if the node exceeds its disk limits (see [Budget]), or if older records are about to expire,
// the snapshot includes the remaining batches instead, provided that they fit in maxPinnedBytes.
func (s *Shard) checkpoint(ctx context.Context, maxGrowth int64) (growth int64, err error) {
	s.fsm.mu.Lock()
	l := s.fsm.local
	var taken *snapshot // guarded by s.fsm.mu; nil if there was nothing new to snapshot
	s.fsm.beforeWrite = func(sn *snapshot) (err error) {
		growth, err = s.awaitUploads(ctx, l, sn, maxGrowth)
		s.fsm.mu.Lock()
		defer s.fsm.mu.Unlock()
		taken = sn
		return err
	}
	s.fsm.mu.Unlock()
	err = s.replica.Checkpoint()
	first := s.replica.FirstIndex()
	s.fsm.mu.Lock()
	defer s.fsm.mu.Unlock()
	s.fsm.beforeWrite = nil // the closure would keep l alive
	if first == 0 {
		// The log was empty. Trim only up to the snapshot, because entries may have been appended since.
		first = s.fsm.snapshotIndex + 1
	}
	if s.fsm.local == l {
		l.trim(first)
	}
	if taken != nil {
		s.fsm.snapshotBatches = s.fsm.snapshotBatches.after(len(taken.pinned) > 0, err == nil && s.fsm.local == l)
	}
	return growth, err
}

// awaitUploads blocks until every batch of sn is either uploaded or included in sn. It returns the number of bytes by
// which the log grew while it waited. If it fails, the caller must not write the snapshot; the log still contains all
// of the data.
func (s *Shard) awaitUploads(ctx context.Context, l *local, sn *snapshot, maxGrowth int64) (growth int64, err error) {
	before := s.replica.LogBytes()
	minBacklog, logBytesAtMin := int64(math.MaxInt64), before // the lowest backlog so far, and the log size at that time
	for {
		s.fsm.mu.RLock()
		restored, pending := s.fsm.local != l, sn.refresh(s.fsm.state, l.pinned)
		s.fsm.mu.RUnlock()
		now := s.replica.LogBytes()
		growth = now - before
		if pending < minBacklog {
			minBacklog, logBytesAtMin = pending, now
		}
		mustTruncate := now-logBytesAtMin >= maxGrowth || s.cfg.Budget.Check() != nil || s.lacksSnapshotAt(s.expiry.pinAt)
		switch {
		case restored:
			return growth, errStateReplaced
		case pending == 0:
			return growth, nil
		case pending <= maxPinnedBytes && mustTruncate:
			return growth, s.pin(ctx, l, sn)
		}
		if err := pause.For(ctx, checkpointTick); err != nil {
			return growth, err
		}
	}
}

// pin loads the batches of sn that are not uploaded yet into memory. They stay there until they are uploaded, because
// the log entries that contain them are truncated after the snapshot.
func (s *Shard) pin(ctx context.Context, l *local, sn *snapshot) error {
	ends := make(map[uint64]int64, len(sn.partitions))
	for _, p := range sn.partitions {
		ends[p.GetPartitionId()] = p.GetNextOffset()
	}
	s.fsm.mu.RLock()
	unpinned, err := s.unpinnedLocked(sn.index, nil, func(id uint64, p *partition) int64 {
		if p.restartedAt > sn.index {
			return 0
		}
		return ends[id]
	})
	s.fsm.mu.RUnlock()
	loadedRuns := make(map[uint64]memRun)
	if err == nil {
		err = s.scanPending(ctx, unpinned, func(id uint64, m memBatch) error {
			loadedRuns[id] = append(loadedRuns[id], m)
			return nil
		})
	}

	s.fsm.mu.Lock()
	defer s.fsm.mu.Unlock()
	if s.fsm.local != l {
		return errStateReplaced
	}
	if err != nil {
		return err
	}
	for id, run := range loadedRuns {
		if p := s.fsm.state.partitions[id]; p != nil && p.restartedAt <= sn.index { // otherwise the batches were discarded in the meantime
			l.pinned[id] = append(l.pinned[id], run...)
			l.unpin(id, p.uploaded)
		}
	}
	sn.refresh(s.fsm.state, l.pinned)
	return nil
}

// pendingLog is the range of the log that contains the batches that are neither uploaded nor pinned.
type pendingLog struct {
	logRange

	cursors                  map[uint64]*cursor
	startOffsets, endOffsets map[uint64]int64 // start and end offset of these batches, by partition
}

// unpinnedLocked locates the batches that are neither uploaded nor pinned, up to and including the given Raft index.
// end must return each partition's end offset at that index. The batches below a partition's offset in from are omitted.
func (s *Shard) unpinnedLocked(lastIndex uint64, from map[uint64]int64, end func(partitionID uint64, p *partition) int64) (pendingLog, error) {
	p := pendingLog{
		logRange: logRange{local: s.fsm.local, to: lastIndex},
		cursors:  make(map[uint64]*cursor), startOffsets: make(map[uint64]int64), endOffsets: make(map[uint64]int64),
	}
	first := s.replica.FirstIndex()
	for id, part := range s.fsm.state.partitions {
		base, next := max(s.fsm.local.pinned[id].end(part.uploaded), from[id]), end(id, part)
		if base >= next {
			continue
		}
		cur, ok := s.fsm.cursorLocked(id, base, first)
		if !ok {
			return p, fmt.Errorf("partition id %d: offset %d is neither in memory nor in the log", id, base)
		}
		p.cursors[id], p.startOffsets[id], p.endOffsets[id] = &cur, base, next
	}
	return p, nil
}

// scanPending calls fn for every batch of p, like scan. After a complete scan, it verifies that each partition ends at
// the offset that the state machine recorded.
func (s *Shard) scanPending(ctx context.Context, p pendingLog, fn func(partitionID uint64, m memBatch) error) error {
	stopped := false
	err := s.scan(ctx, p.logRange, p.cursors, func(id uint64, m memBatch) error {
		if m.base < p.startOffsets[id] {
			return nil
		}
		err := fn(id, m)
		stopped = err != nil
		return err
	})
	if err != nil || stopped {
		return err
	}
	for id, c := range p.cursors {
		if c.next != p.endOffsets[id] {
			return fmt.Errorf("partition id %d: log scan ended at offset %d, expected %d", id, c.next, p.endOffsets[id])
		}
	}
	return nil
}
