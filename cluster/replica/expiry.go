package replica

import (
	"context"
	"fmt"
	"time"
)

// OldestRecordAge returns the age of the oldest records in the log's files, or 0 if there are none. See
// Config.RecordTime.
func (r *Replica) OldestRecordAge() time.Duration { return r.store.OldestRecordAge() }

// IndexOlderThan returns the index of the last entry whose records have reached the given age, or 0 if there is none.
func (r *Replica) IndexOlderThan(age time.Duration) uint64 { return r.store.IndexOlderThan(age) }

// TruncatableIndex returns the index up to which Truncate may delete the log, because a snapshot covers it.
func (r *Replica) TruncatableIndex() uint64 { return r.truncatable.Load() }

// Truncate deletes the entries up to and including index, regardless of RetainBytes. The index must not exceed
// TruncatableIndex.
//
// Raft truncates the log only right after a snapshot. Deleting more of the same prefix later has the same effect as a
// lower TrailingLogs, and needs no new snapshot.
func (r *Replica) Truncate(index uint64) error {
	if limit := r.TruncatableIndex(); index > limit {
		return fmt.Errorf("cannot truncate the log of %s up to index %d; the snapshot covers only %d", r.cfg.Group, index, limit)
	}
	if err := r.store.DeleteRange(0, index); err != nil {
		return fmt.Errorf("truncate the log of %s: %w", r.cfg.Group, err)
	}
	return nil
}

// EraseDeletedEntries removes the entries that have been deleted from the log from its files. See raftlog.Store.Erase.
func (r *Replica) EraseDeletedEntries(ctx context.Context) error { return r.store.Erase(ctx) }

// RemoveOldSnapshots deletes all snapshots except the newest.
func (r *Replica) RemoveOldSnapshots() error {
	if err := r.snapshots.removeOld(); err != nil {
		return fmt.Errorf("remove the old snapshots of %s: %w", r.cfg.Group, err)
	}
	return nil
}
