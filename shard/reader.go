package shard

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// cursor tracks one partition during a scan of the Raft log. index is the Raft entry at which the scan of the partition
// starts, and next is the base offset of the partition's next batch.
type cursor struct {
	index uint64
	next  int64
}

// HighWatermark returns the partition's high watermark on this replica, or 0 if the partition has no records.
func (s *Shard) HighWatermark(partitionID uint64) int64 {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.highWatermarkLocked(partitionID)
}

func (f *replicaFSM) highWatermarkLocked(partitionID uint64) int64 {
	return f.state.partitions[partitionID].bounds().HighWatermark
}

// storedEnd returns an offset after all records that this replica has stored in a partition, even if it has moved since.
func (s *Shard) storedEnd(partitionID uint64) int64 {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	if p := s.fsm.state.partitions[partitionID]; p != nil {
		return max(p.next, p.custody.leftAt)
	}
	return 0
}

// LocalStart returns the first offset of the partition that Read can return, or the high watermark if this replica stores
// no records.
func (s *Shard) LocalStart(partitionID uint64) int64 {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return max(s.firstLocalOffsetLocked(partitionID), s.compactedEnd(partitionID))
}

// firstLocalOffsetLocked is like LocalStart, but ignores compaction.
func (s *Shard) firstLocalOffsetLocked(partitionID uint64) int64 {
	l, start := s.fsm.local, s.fsm.highWatermarkLocked(partitionID)
	for _, run := range []memRun{l.tail.runs[partitionID], l.pinned[partitionID]} {
		if len(run) > 0 {
			start = min(start, run[0].base)
		}
	}
	if x, first := l.index[partitionID], s.replica.FirstIndex(); x != nil && first > 0 {
		if i := sort.Search(len(x.points), func(i int) bool { return x.points[i].index >= first }); i < len(x.points) {
			start = min(start, x.points[i].base)
		}
	}
	return start
}

// LeaderHighWatermark returns a high watermark that includes every record acknowledged before the call. It returns
// *NotLeaderError on a follower, and ErrNotReady on a leader that has not yet applied the entries of previous leaders.
// From the fence of a move on, it returns ErrMoved.
func (s *Shard) LeaderHighWatermark(partitionID uint64) (int64, error) {
	ends, err := s.LeaderBounds(partitionID)
	return ends.HighWatermark, err
}

// Watch sends a non-blocking signal to changed whenever the high watermark or uploaded end of one of the partitions
// advances on this replica, at each step of a move, and when this replica loses leadership. Calling stop ends the signals.
func (s *Shard) Watch(partitionIDs []uint64, changed chan<- struct{}) (stop func()) {
	return s.WatchFunc(partitionIDs, func() { signal(changed) })
}

// WatchFunc is like Watch, but calls changed. The call holds up the replica, so changed must neither block nor use the
// shard.
func (s *Shard) WatchFunc(partitionIDs []uint64, changed func()) (stop func()) {
	s.fsm.mu.Lock()
	defer s.fsm.mu.Unlock()
	for _, id := range partitionIDs {
		s.fsm.watchers[id] = append(s.fsm.watchers[id], &changed)
	}
	return func() {
		s.fsm.mu.Lock()
		defer s.fsm.mu.Unlock()
		for _, id := range partitionIDs {
			left := slices.DeleteFunc(s.fsm.watchers[id], func(f *func()) bool { return f == &changed })
			if s.fsm.watchers[id] = left; len(left) == 0 {
				delete(s.fsm.watchers, id)
			}
		}
	}
}

// waitUploaded blocks until the partition is uploaded up to offset end. If the partition has taken part in a move, its
// uploaded end proves nothing, because the source gives up pending batches that the destination has yet to upload.
func (s *Shard) waitUploaded(ctx context.Context, partitionID uint64, end int64) error {
	moved := false
	err := s.wait(ctx, partitionID, func(p *partition) bool {
		moved = p.custody.move > 0
		return p.uploaded >= end || !p.in(held)
	})
	if err != nil || !moved {
		return err
	}
	view, err := s.awaitView(ctx, func(v *fsm.View) bool { return inManifest(v, []uploadedEnd{{partitionID, end}}) })
	if err == nil && view.PartitionDeleted(partitionID) {
		err = reason.New(reason.PartitionNotFound, "the topic was deleted")
	}
	return err
}

// wait blocks until reached returns true. It fails with ErrMoved if the shard does not hold the partition.
func (s *Shard) wait(ctx context.Context, partitionID uint64, reached func(*partition) bool) error {
	for {
		s.fsm.mu.Lock()
		p := s.fsm.state.partitions[partitionID]
		if p == nil {
			p = &partition{}
		}
		if reached(p) {
			s.fsm.mu.Unlock()
			return nil
		}
		if !p.in(held) {
			s.fsm.mu.Unlock()
			return ErrMoved
		}
		changed := s.fsm.changedLocked(partitionID)
		s.fsm.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-s.stopping:
			return ErrClosed
		}
	}
}

// Read returns complete record batches with their base offsets filled in, starting with the batch that contains offset.
// It returns up to maxBytes, but always at least one batch. The caller owns the result, unless ctx has a buffers.Lease.
//
// Read returns no data if offset is the high watermark, ErrBehind if it is above the high watermark, and
// ErrBelowLocalLogStart if this replica no longer stores it or if it has been compacted. If the partition is moving or
// has gone, ErrMoved replaces ErrBehind.
func (s *Shard) Read(ctx context.Context, partitionID uint64, offset int64, maxBytes int) ([]byte, error) {
	lease := buffers.LeaseOf(ctx)
	if data := s.readExtents(lease, partitionID, offset, maxBytes); data != nil {
		return data, nil
	}
	for try := 0; ; try++ {
		batches, err := s.readOnce(ctx, partitionID, offset, maxBytes)
		if errors.Is(err, raft.ErrLogNotFound) && try < maxReadRetries {
			continue // the log was truncated during the read, so the batch is now pinned or uploaded
		}
		if errors.Is(err, raft.ErrLogNotFound) {
			return nil, ErrBelowLocalLogStart
		}
		if err != nil {
			return nil, err
		}
		return encodeBatches(lease, batches), nil
	}
}

// compactedEnd returns the offset below which a partition must be read from the object store. Compaction rewrites only
// objects, so the log and the memory of a replica still have the removed records. A consumer that read an old value
// there could find its tombstone already removed when it continues on another node, and would keep the value forever.
// Retention likewise removes the records behind a waiting job only from objects.
func (s *Shard) compactedEnd(partitionID uint64) int64 {
	if p, ok := s.cfg.Metadata.View().Partition(partitionID); ok {
		return p.FilteredEnd()
	}
	return 0
}

// maxReadRetries limits the retries of a read that races with log truncation.
const maxReadRetries = 3

func (s *Shard) readOnce(ctx context.Context, partitionID uint64, offset int64, maxBytes int) ([]memBatch, error) {
	s.fsm.mu.RLock()
	hw := s.fsm.highWatermarkLocked(partitionID)
	if offset >= hw {
		moved := !s.fsm.state.holdsPartition(partitionID)
		s.fsm.mu.RUnlock()
		switch {
		case moved:
			return nil, ErrMoved
		case offset > hw:
			return nil, ErrBehind
		default:
			return nil, nil
		}
	}
	batches := s.fsm.memoryLocked(partitionID, offset, maxBytes)
	from, inLog := s.fsm.cursorLocked(partitionID, offset, s.replica.FirstIndex())
	l, to := s.fsm.local, s.fsm.index
	s.fsm.mu.RUnlock()
	if offset < s.compactedEnd(partitionID) {
		return nil, ErrBelowLocalLogStart
	}
	if len(batches) > 0 {
		return batches, nil
	}
	if !inLog {
		return nil, ErrBelowLocalLogStart
	}
	return s.readLog(ctx, logRange{local: l, to: to}, partitionID, from, offset, maxBytes)
}

// memoryLocked returns the batches starting at offset from the tail or the pinned batches. It returns up to maxBytes
// but at least one batch, or nil if offset is not in memory.
func (f *replicaFSM) memoryLocked(partitionID uint64, offset int64, maxBytes int) []memBatch {
	run, ok := f.local.tail.runs[partitionID].from(offset)
	if !ok {
		run, ok = f.local.pinned[partitionID].from(offset)
	}
	if !ok || f.state.partitions[partitionID].in(arriving) {
		return nil
	}
	n, bytes := 1, len(run[0].data)
	for n < len(run) && bytes+len(run[n].data) <= maxBytes {
		bytes += len(run[n].data)
		n++
	}
	return append([]memBatch(nil), run[:n]...)
}

func (f *replicaFSM) cursorLocked(partitionID uint64, offset int64, first uint64) (cursor, bool) {
	x := f.local.index[partitionID]
	if x == nil || first == 0 { // the log has no batches of this partition
		return cursor{}, false
	}
	p, ok := x.floor(offset, first)
	return cursor{index: p.index, next: p.base}, ok
}

// errStopScan is returned by a scan callback to stop the scan early.
var errStopScan = errors.New("stop scan")

func (s *Shard) readLog(ctx context.Context, r logRange, partitionID uint64, from cursor, offset int64, maxBytes int) ([]memBatch, error) {
	var batches []memBatch
	bytes := 0
	var currentIndex, lastMatchIndex uint64 // Raft index of the current entry, and of the last entry that had a matching batch
	r.stopBefore = func(index uint64) bool {
		currentIndex = index
		return len(batches) > 0 && index-lastMatchIndex > pointEntries // a later read finds the next batch through the sparse index
	}
	err := s.scan(ctx, r, map[uint64]*cursor{partitionID: &from}, func(_ uint64, m memBatch) error {
		if m.next() <= offset {
			return nil
		}
		if len(batches) > 0 && bytes+len(m.data) > maxBytes {
			return errStopScan
		}
		batches = append(batches, m)
		bytes += len(m.data)
		lastMatchIndex = currentIndex
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(batches) == 0 || batches[0].base > offset {
		return nil, fmt.Errorf("shard %d, partition id %d: offset %d was not found at its indexed position in the log", s.cfg.Shard, partitionID, offset)
	}
	return batches, nil
}

// logRange bounds a scan. to is the last Raft index to read, and local holds the sparse index from which the scan's
// cursors were taken.
type logRange struct {
	local *local
	to    uint64
	// stopBefore reports whether the scan should stop before the entry at index. It may be nil.
	stopBefore func(index uint64) bool
}

// errTruncatedDuringScan means that a checkpoint or a snapshot from the leader discarded the part of the local index
// that a scan needs to tell stored batches from rejected ones. It wraps raft.ErrLogNotFound.
var errTruncatedDuringScan = fmt.Errorf("log was truncated during the read: %w", raft.ErrLogNotFound)

// scan calls fn, in log order, for each stored batch of the partitions in cursors, up to the end of r. fn can stop the
// scan by returning errStopScan. The batches alias read-only memory.
func (s *Shard) scan(ctx context.Context, r logRange, cursors map[uint64]*cursor, fn func(partitionID uint64, m memBatch) error) error {
	from := r.to + 1
	for _, c := range cursors {
		from = min(from, c.index)
	}
	for index := from; index <= r.to; index++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		if r.stopBefore != nil && r.stopBefore(index) {
			return nil
		}
		l, err := s.replica.Log(index)
		if err != nil {
			return fmt.Errorf("read log of shard %d at index %d: %w", s.cfg.Shard, index, err)
		}
		if l.Type != raft.LogCommand {
			continue
		}
		switch err := s.scanEntry(r.local, l, cursors, fn); {
		case errors.Is(err, errStopScan):
			return nil
		case err != nil:
			return entryError(s.cfg.Shard, index, err)
		}
	}
	return nil
}

func (s *Shard) scanEntry(local *local, l *raft.Log, cursors map[uint64]*cursor, fn func(uint64, memBatch) error) error {
	kind, _, body, err := entryHeader(l.Data)
	if err != nil || !kind.hasBatches() {
		return err
	}
	if kind.hasPrefix() {
		if _, body, err = splitSteps(body); err != nil {
			return err
		}
	}
	s.fsm.mu.RLock()
	known := s.fsm.local == local && l.Index >= local.firstIndex
	rejected := rejectedFrom(local.rejected, l.Index)
	s.fsm.mu.RUnlock()
	if !known {
		return errTruncatedDuringScan
	}
	return eachAppend(body, func(i int, id uint64, b record.Batch) error {
		if len(rejected) > 0 && rejected[0] == (batchPosition{l.Index, i}) {
			rejected = rejected[1:]
			return nil
		}
		c := cursors[id]
		if c == nil || l.Index < c.index {
			return nil
		}
		m := memBatch{base: c.next, data: b}
		c.next = m.next()
		return fn(id, m)
	})
}

// encodeBatches copies the batches into one buffer and fills in their base offsets, which the CRC does not cover.
func encodeBatches(lease *buffers.Lease, batches memRun) []byte {
	if len(batches) == 0 {
		return nil
	}
	parts := make([][]byte, len(batches))
	for i, m := range batches {
		parts[i] = m.data
	}
	buf, at := lease.Join(parts), 0
	for _, m := range batches {
		binary.BigEndian.PutUint64(buf[at:], uint64(m.base))
		at += len(m.data)
	}
	return buf
}

// copyThresholdBytes is the batch size below which copying is cheaper than sending the batch as a separate buffer.
const copyThresholdBytes = 4 << 10

// ReadShared is like Read, but serves only batches that are in memory and avoids copying large ones. ok is false if
// offset is not in memory or has been compacted.
func (s *Shard) ReadShared(partitionID uint64, offset int64, maxBytes int) (found record.SharedBatches, ok bool) {
	if offset < s.compactedEnd(partitionID) {
		return found, false
	}
	s.fsm.mu.RLock()
	batches := s.fsm.memoryLocked(partitionID, offset, maxBytes)
	s.fsm.mu.RUnlock()
	copied := 0
	for _, m := range batches {
		found.Bytes += len(m.data)
		found.Records += m.data.DataRecords()
		found.End = m.base + int64(m.data.NumRecords())
		if copied += 8; len(m.data) < copyThresholdBytes {
			copied += len(m.data) - 8
		}
	}
	buf, from := make([]byte, 0, copied), 0
	for _, m := range batches {
		buf = binary.BigEndian.AppendUint64(buf, uint64(m.base))
		if len(m.data) < copyThresholdBytes {
			buf = append(buf, m.data[8:]...)
			continue
		}
		found.Parts = append(found.Parts, buf[from:], m.data[8:])
		from = len(buf)
	}
	if from < len(buf) {
		found.Parts = append(found.Parts, buf[from:])
	}
	return found, len(batches) > 0
}

// FindTime returns the first record whose timestamp is at least timestampMs. It searches only the records that are not
// uploaded yet.
func (s *Shard) FindTime(ctx context.Context, partitionID uint64, timestampMs int64) (offset, foundMs int64, found bool, err error) {
	s.fsm.mu.RLock()
	if p := s.fsm.state.partitions[partitionID]; p != nil {
		offset = p.uploaded
	}
	s.fsm.mu.RUnlock()
	if p, ok := s.cfg.Metadata.View().Partition(partitionID); ok { // skip deleted and compacted records, which stay in the local log
		offset = max(offset, min(max(p.LogStart, p.FilteredEnd()), s.HighWatermark(partitionID)))
	}
	for {
		data, err := s.Read(ctx, partitionID, offset, findTimeReadBytes)
		if err != nil || len(data) == 0 {
			return 0, 0, false, err
		}
		batches, err := record.Split(data)
		if err != nil {
			return 0, 0, false, err
		}
		for _, b := range batches {
			offset = b.NextOffset()
			if b.MaxTimestamp() < timestampMs {
				continue
			}
			for r, err := range b.All() {
				if err != nil {
					return 0, 0, false, err
				}
				if r.TimestampMs >= timestampMs {
					return r.Offset, r.TimestampMs, true, nil
				}
			}
		}
	}
}

// findTimeReadBytes is the size of each read in FindTime.
const findTimeReadBytes = 1 << 20
