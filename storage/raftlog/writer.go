package raftlog

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// maxPendingBytes is the total size of pending entries at which StoreLogs starts to block.
const maxPendingBytes = 16 << 20

// StoreLog implements raft.LogStore.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore, with one deliberate deviation: entries of type raft.LogCommand may not be on disk
// yet when it returns. This lets a leader replicate entries while it writes them, and lets all pending entries share
// one fsync. The steps are:
//
//  1. StoreLogs adds the entries to the cache and to the pending list, and wakes the writer. From now on, GetLog and
//     LastIndex include them.
//  2. The writer goroutine (runWriter) takes up to maxWriteBytes of the oldest pending entries, writes them, and calls
//     fsync once.
//  3. It advances the durable index, removes the entries from the pending list, and wakes the callers of AwaitSync.
//
// Invariant: the pending entries are a suffix of the log, and every entry before them is on disk. DeleteRange preserves
// this by waiting until no entry is pending.
//
// The caller must not apply or acknowledge an entry before AwaitSync or OnDisk confirms it; cluster/replica/DESIGN.md
// describes these waits. Entries other than commands change the membership or the leader, so StoreLogs itself waits for
// their fsync. A failed write is fatal to the node.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	onlyCommands := true
	for _, l := range logs {
		if n := logBytes(l); n > maxEntryBytes {
			return fmt.Errorf("%w: %d bytes at index %d, limit is %d", ErrTooLarge, n, l.Index, maxEntryBytes)
		}
		onlyCommands = onlyCommands && l.Type == raft.LogCommand
	}
	s.storeTimer.begin(s.start)
	defer s.storeTimer.end()
	defer s.cfg.Writes.end(s.cfg.Writes.begin()) // includes the wait for a truncation that is stalled on the disk
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if err := s.usable(); err != nil { // the error makes a leader step down
		return err
	}
	if err := s.awaitCapacity(); err != nil {
		return err
	}
	s.enqueue(logs)
	if onlyCommands {
		return nil
	}
	return s.AwaitSync(nil, logs[len(logs)-1].Index)
}

// enqueue adds entries to the in-memory log and to the pending list, and wakes the writer.
func (s *Store) enqueue(logs []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == 0 {
		s.first = logs[0].Index
	}
	s.last = logs[len(logs)-1].Index
	now := s.now()
	for _, l := range logs {
		if unixMs, ok := s.cfg.recordTime(l); ok {
			s.ages.add(l.Index, l.Term, unixMs, now)
		}
		s.cache.add(l)
		s.sizes.add(l.Index, logBytes(l))
		s.pendingBytes += logBytes(l)
	}
	s.pending = append(s.pending, logs...)
	s.synced.Store(s.pending[0].Index - 1)
	select {
	case s.wakeWriter <- struct{}{}:
	default:
	}
}

// awaitCapacity blocks until the total size of the pending entries is below maxPendingBytes.
func (s *Store) awaitCapacity() error {
	return s.awaitChange(nil, func() bool { return s.pendingBytes < maxPendingBytes })
}

// OnDisk returns the lower of index and the index of the last entry on disk.
func (s *Store) OnDisk(index uint64) uint64 { return min(index, s.synced.Load()) }

// AwaitSync blocks until the entry at index is on disk or cancel is closed. cancel may be nil. If the entry is not
// known to be durable, AwaitSync returns ErrClosed, context.Canceled or the error of the failed write.
func (s *Store) AwaitSync(cancel <-chan struct{}, index uint64) error {
	onDisk := func() bool { return s.OnDisk(index) == index }
	if onDisk() {
		return nil
	}
	return s.awaitChange(cancel, onDisk)
}

// awaitChange blocks until ok returns true. It calls ok with s.mu held.
func (s *Store) awaitChange(cancel <-chan struct{}, ok func() bool) error {
	for {
		s.mu.RLock()
		done, changed := ok(), s.changed
		s.mu.RUnlock()
		if done {
			return nil
		}
		if err := s.usable(); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-cancel:
			return context.Canceled
		}
	}
}

// updateAndNotify calls update with s.mu held, and wakes all goroutines in awaitChange.
func (s *Store) updateAndNotify(update func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	update()
	close(s.changed)
	s.changed = make(chan struct{})
}

// runWriter writes the pending entries. It returns when a write fails, or when stopWriting is closed and no entry is
// pending.
func (s *Store) runWriter() {
	for {
		logs := s.nextWrite()
		if len(logs) == 0 {
			select {
			case <-s.wakeWriter:
				continue
			case <-s.stopWriting:
			}
			if logs = s.nextWrite(); len(logs) == 0 {
				return
			}
		}
		if s.failure.Load() != nil || s.write(logs) != nil {
			return
		}
	}
}

// nextWrite returns the oldest pending entries, up to maxWriteBytes.
func (s *Store) nextWrite() []*raft.Log {
	s.mu.RLock()
	defer s.mu.RUnlock()
	n, bytes := 0, 0
	for n < len(s.pending) && (n == 0 || bytes+logBytes(s.pending[n]) <= maxWriteBytes) {
		bytes += logBytes(s.pending[n])
		n++
	}
	return slices.Clone(s.pending[:n])
}

// write persists the oldest pending entries and wakes the goroutines that wait for them.
func (s *Store) write(logs []*raft.Log) error {
	if err := s.sync(logs); err != nil {
		return err
	}
	last := logs[len(logs)-1].Index
	s.updateAndNotify(func() {
		for _, l := range logs {
			s.pendingBytes -= logBytes(l)
		}
		s.pending = slices.Delete(s.pending, 0, len(logs))
		if len(s.pending) > 0 {
			s.synced.Store(last)
		} else {
			s.synced.Store(math.MaxUint64)
		}
	})
	return nil
}

// sync writes the entries with one fsync and advances the durable index.
func (s *Store) sync(logs []*raft.Log) error {
	s.syncTimer.begin(s.start)
	defer s.syncTimer.end()
	defer s.cfg.Writes.end(s.cfg.Writes.begin())
	start := time.Now()
	if err := s.backend.StoreLogs(logs); err != nil {
		return s.failedWrite("write "+s.backend.file(logs[0].Index), err)
	}
	took := time.Since(start)
	s.cfg.Writes.observe(logs, took)
	if s.cfg.OnWrite != nil {
		s.cfg.OnWrite(took)
	}
	if err := s.durable.advance(logs[len(logs)-1].Index); err != nil {
		return s.failedWrite("write "+s.durable.path, err)
	}
	return nil
}

// callTimer measures how long the current call has been running.
type callTimer struct{ at atomic.Int64 } // start of the call, relative to the store's start; 0 if idle

func (w *callTimer) begin(start time.Time) { w.at.Store(max(int64(time.Since(start)), 1)) }
func (w *callTimer) end()                  { w.at.Store(0) }

func (w *callTimer) elapsed(start time.Time) time.Duration {
	if at := w.at.Load(); at != 0 {
		return time.Since(start) - time.Duration(at)
	}
	return 0
}

// CurrentWriteDuration returns how long the current write of entries has been running, or 0 if there is none.
func (s *Store) CurrentWriteDuration() time.Duration {
	return max(s.storeTimer.elapsed(s.start), s.syncTimer.elapsed(s.start))
}
