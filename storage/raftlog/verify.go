package raftlog

import "fmt"

// Verify checks the store before Raft starts, and must be called exactly once after opening. snapshotIndex and
// snapshotTerm describe the newest snapshot, and are 0 if there is none. Verify returns a *CorruptError unless all of
// the following hold:
//
//   - Every entry has a valid CRC, indexes are contiguous, and terms never decrease.
//   - The log or the snapshot reaches the durable index.
//   - There is no gap between the snapshot and the log.
//   - The term and the vote are intact and consistent with the log and the snapshot.
//
// If the log ends before the snapshot or conflicts with it, Verify deletes the log. This state results from a crash
// between installing a snapshot and deleting the log that it replaces.
func (s *Store) Verify(snapshotIndex, snapshotTerm uint64) error {
	return guard(s.stableFile, func() error { return s.verify(snapshotIndex, snapshotTerm) })
}

func (s *Store) verify(snapshotIndex, snapshotTerm uint64) error {
	first, err := s.backend.FirstIndex()
	if err != nil {
		return corrupt(s.stableFile, 0, err)
	}
	last, err := s.backend.LastIndex()
	if err != nil {
		return corrupt(s.stableFile, 0, err)
	}
	if known := s.durable.get().index; last < known && known > snapshotIndex {
		return &CorruptError{File: s.backend.file(last), Index: last + 1, Reason: fmt.Sprintf("entry is missing, but the log was durable up to index %d", known)}
	}
	if last > 0 && first > snapshotIndex+1 {
		return &CorruptError{File: s.backend.file(first), Index: first, Reason: fmt.Sprintf("log starts at this index, but the newest snapshot ends at index %d", snapshotIndex)}
	}
	term, agrees, err := s.load(first, last, snapshotIndex, snapshotTerm)
	if err != nil {
		return err
	}
	stable, torn, err := s.verifyStable(max(term, snapshotTerm))
	if err != nil {
		return err
	}
	if err := s.durable.catchUp(last, stable); err != nil {
		return s.failedWrite("write "+s.durable.path, err)
	}
	if torn { // clear the candidate, so that no node gets the vote in that term
		if err := s.set(keyLastVoteCand, nil); err != nil {
			return err
		}
	}
	if last > 0 && (last < snapshotIndex || !agrees) {
		return s.DeleteRange(first, last)
	}
	return nil
}

// load visits every entry and records its size and age. It returns the last term, and whether the log agrees with the snapshot.
func (s *Store) load(first, last, snapshotIndex, snapshotTerm uint64) (term uint64, agrees bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	agrees = true
	if last == 0 {
		return 0, true, nil
	}
	now := s.now()
	err = s.backend.visit(first, last, func(index uint64, e scannedEntry) error {
		t := e.term
		if t < term {
			return &CorruptError{File: s.backend.file(index), Index: index, Reason: fmt.Sprintf("entry has term %d, which is lower than the previous entry's term %d", t, term)}
		}
		if index == snapshotIndex && t != snapshotTerm {
			agrees = false
		}
		term = t
		s.sizes.add(index, e.bytes)
		if e.hasRecords {
			s.ages.load(index, term, e.recordMs, now)
		}
		return nil
	})
	if err != nil {
		return 0, false, err
	}
	s.first, s.last = first, last
	return term, agrees, nil
}
