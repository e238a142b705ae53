package raftlog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/disk"
)

// errNoSpace means that a segment was left unchanged because the writes could fill the disk.
var errNoSpace = errors.New("not enough free disk space to rewrite the segment")

// Erase removes deleted entries from the files of a WAL. DeleteRange leaves them in three places:
//
//   - In spare files. Erase deletes these files.
//   - After the last write in a reused file. Erase overwrites these bytes with zeros.
//   - In a segment that also holds entries of the log. The checksums of the segment cover the deleted entries, so Erase
//     copies the other entries to a new file.
//
// Erase writes nothing if there is nothing to remove. It handles one segment at a time, and lets appends proceed in
// between. A failed write is fatal to the node. A corrupt entry or a lack of disk space is not, and leaves the segment
// unchanged.
func (s *Store) Erase(ctx context.Context) error {
	for ctx.Err() == nil {
		if done, err := s.eraseNext(); done || err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (s *Store) eraseNext() (done bool, err error) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if err := s.drain(); err != nil {
		return false, err
	}
	switch done, err = s.backend.eraseNext(); {
	case errors.Is(err, ErrCorrupt), errors.Is(err, errNoSpace):
		return false, err
	case err != nil:
		return false, s.failedWrite("erase deleted entries in "+s.cfg.Dir, err)
	case done:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.ages.deleted = nil
	}
	return done, nil
}

// eraseNext implements backend. It does the copies last, because they may be impossible.
func (w *wal) eraseNext() (done bool, err error) {
	if err := w.removeSpares(); err != nil {
		return false, err
	}
	for _, s := range w.segments {
		if s.staleEnd > s.end {
			// On a copy-on-write file system, overwriting allocates new blocks.
			if err := w.checkSpace(s, s.staleEnd-s.end); err != nil {
				return false, err
			}
			return false, s.zeroStale()
		}
	}
	for i, s := range w.segments {
		if s.hasDeletedEntries() {
			return false, w.replaceWithCopy(i)
		}
	}
	return true, nil
}

// checkSpace returns errNoSpace unless the disk has ample room to rewrite the given number of bytes of s.
func (w *wal) checkSpace(s *segment, bytes int64) error {
	if space, err := disk.StatSpace(w.dir); err == nil && space.Free < 2*max(bytes, w.segmentBytes) {
		return fmt.Errorf("%s: %w", s.path, errNoSpace)
	}
	return nil
}

// zeroStale overwrites the stale bytes that follow the last write.
func (s *segment) zeroStale() error {
	chunk := make([]byte, min(s.staleEnd-s.end, 1<<20))
	for at := s.end; at < s.staleEnd; at += int64(len(chunk)) {
		if _, err := s.file.WriteAt(chunk[:min(s.staleEnd-at, int64(len(chunk)))], at); err != nil {
			return err
		}
	}
	s.staleEnd = 0
	return s.file.Sync()
}

// hasDeletedEntries reports whether the segment has entries before or after those that are part of the log.
func (s *segment) hasDeletedEntries() bool {
	return len(s.positions) > 0 && uint64(len(s.positions)) > s.last()-s.MinIndex+1
}

// replaceWithCopy replaces the segment at position i with a new one that has only the entries that are part of the log.
//
// Unlike setSegments, it writes the file before it commits the list of segments. A crash therefore leaves either the
// old or the new file in the list, both of which are complete, and open removes the other.
func (w *wal) replaceWithCopy(i int) error {
	old := w.segments[i]
	if err := w.checkSpace(old, old.end); err != nil {
		return err
	}
	logs, err := old.readAll()
	if err != nil {
		return err
	}
	info := w.nextSegment(old.MinIndex)
	info.MaxIndex, info.SealTime = old.MaxIndex, old.SealTime
	// Reserve the id first, so that no later segment can get the name of a file that a crash left behind.
	if err := w.commitList(w.segments); err != nil {
		return err
	}
	fresh := w.newSegment(info)
	if fresh.file, err = w.disk.Create(fresh.path, w.segmentBytes); err != nil {
		return err
	}
	segments := slices.Clone(w.segments)
	segments[i] = fresh
	fr := encodeFrames(logs)
	defer fr.release()
	from, end, err := fresh.write(fr)
	if err == nil {
		fresh.recordWrite(fr, from, end)
		err = w.commitList(segments)
	}
	if err != nil {
		return errors.Join(err, fresh.close())
	}
	w.mu.Lock()
	w.segments = segments
	w.mu.Unlock()
	return errors.Join(old.close(), w.disk.Remove(old.path))
}

// commitList stores the list of segments in the database.
func (w *wal) commitList(segments []*segment) error {
	st := walState{NextSegmentID: w.nextID}
	for _, s := range segments {
		st.Segments = append(st.Segments, s.segmentInfo)
	}
	return w.meta.commit(st)
}

// readAll returns the segment's entries that are part of the log. It verifies their CRCs, so that a copy never gives a
// corrupt entry a valid checksum.
func (s *segment) readAll() ([]*raft.Log, error) {
	start, _ := s.span(s.MinIndex)
	_, end := s.span(s.last())
	b := make([]byte, end-start)
	if _, err := s.file.ReadAt(b, start); err != nil {
		return nil, corrupt(s.path, s.MinIndex, err)
	}
	var logs []*raft.Log
	for index := s.MinIndex; index <= s.last(); index++ {
		from, to := s.span(index)
		l, err := entryAt(b[from-start : to-start])
		if err != nil {
			return nil, corrupt(s.path, index, err)
		}
		if reason := unseal(&l, index); reason != "" {
			return nil, &CorruptError{File: s.path, Index: index, Reason: reason}
		}
		logs = append(logs, &l)
	}
	return logs, nil
}
