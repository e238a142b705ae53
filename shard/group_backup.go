package shard

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// A backup has the offsets of the slots that the shard has at that moment. When a slot leaves, its newest saved offsets
// stay in an older backup of this shard until a later owner has saved the slot. Until then, the shard neither deletes
// old backups nor retires.

// groupBackupState is the leader's state for backups of committed offsets.
type groupBackupState struct {
	// wake requests a backup before the interval has passed.
	wake chan struct{}

	mu sync.Mutex
	// handedOver holds the custody of each absent slot for which the bucket no longer depends on this shard.
	handedOver slots.Table
}

// runGroupBackups periodically backs up the committed offsets to the object store while this replica is the leader. It
// starts one backup per upload interval and one when slots arrive, but none if the offsets have not changed.
func (s *Shard) runGroupBackups(ctx context.Context) {
	if s.cfg.Groups == nil {
		return
	}
	var saved groupBackup
	ticker := time.NewTicker(max(s.cfg.UploadInterval, uploadTick)) // A backup can wait for a whole interval.
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-s.backups.wake:
		case <-ctx.Done():
			return
		}
		if s.groupsIndex() == saved.index {
			continue
		}
		next, err := s.backUpGroupsAfter(ctx, s.cfg.Metadata.View().RecoveryID(), saved.index, s.awaitPlainOutputs)
		if err != nil {
			if ctx.Err() == nil {
				s.log.Warn("failed to back up consumer group offsets to the object store; retrying", "error", err)
			}
			continue
		}
		saved = next
		if err := s.pruneGroupBackups(ctx, &saved); err != nil && ctx.Err() == nil {
			s.log.Warn("failed to delete old consumer group backups; retrying after the next backup", "error", err)
		}
	}
}

// groupsIndex returns the index of the last entry that may have changed the committed offsets.
func (s *Shard) groupsIndex() uint64 {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.state.groupsIndex
}

// groupBackup describes a backup by the Raft index that it reflects and the custody of its slots.
type groupBackup struct {
	index uint64
	slots slots.Table
}

// backUpGroups writes the committed offsets to the object store. The backup is a shard snapshot that contains only the
// offsets and the custody of the slots that have moved.
func (s *Shard) backUpGroups(ctx context.Context, recoveryID string) (groupBackup, error) {
	return s.backUpGroupsAfter(ctx, recoveryID, 0, func(context.Context) error { return nil })
}

// awaitPlainOutputs protects an application without transactions, which commits its input after it has written the
// output. Nothing shows where that output is, so all records must be uploaded.
//
// If the wait fails, the backup goes ahead. One shard without a quorum would otherwise stop all backups, and a group
// that has none skips its whole backlog after a recovery.
func (s *Shard) awaitPlainOutputs(ctx context.Context) error {
	if s.cfg.Metadata.View().FeatureLevel() < fsm.FeatureLevelQueues {
		return nil
	}
	if err := s.awaitAllUploads(ctx); err != nil && ctx.Err() == nil {
		s.log.Warn("some records are not uploaded; backing up consumer group offsets that may be ahead of them", "error", err)
	}
	return ctx.Err()
}

// backUpGroupsAfter is like backUpGroups, and also calls await between reading the offsets and writing them.
//
// If a transaction has committed offsets since the backup at previousIndex, the new backup waits until the records of
// that transaction are in the object store. A recovery could otherwise restore the offsets but lose the records, and
// the group would skip the input from which they were computed.
func (s *Shard) backUpGroupsAfter(
	ctx context.Context, recoveryID string, previousIndex uint64, await func(context.Context) error,
) (saved groupBackup, err error) {
	s.fsm.mu.RLock()
	st := s.fsm.state
	sn := &snapshot{header: st.header(s.cfg.Shard), hosted: st.backupItems()}
	saved = groupBackup{index: st.groupsIndex, slots: st.slotSource().Table()}
	s.fsm.mu.RUnlock()
	if sn.header.GetTransactionalOffsetsIndex() > previousIndex {
		if err := s.awaitOutputs(ctx); err != nil {
			return saved, fmt.Errorf("wait for the upload of committed transactions: %w", err)
		}
	}
	if err := await(ctx); err != nil {
		return saved, err
	}
	var data bytes.Buffer
	if err := sn.write(&data); err != nil {
		return saved, err
	}
	return saved, s.cfg.Groups.Save(ctx, s.cfg.ClusterID, s.cfg.Shard, recoveryID, saved.index, data.Bytes())
}

func (s *state) backupItems() []*metav1.ShardSnapshotItem {
	return append(s.groups.OffsetItems(), s.slotItems()...)
}

// ParseGroupBackup implements recovery.ParseGroups.
func ParseGroupBackup(shard uint32, data []byte) ([]*metav1.ShardSnapshotItem, error) {
	saved, err := readSnapshot(bytes.NewReader(data), shard)
	if err != nil {
		return nil, err
	}
	return saved.state.backupItems(), nil
}

// pruneGroupBackups deletes old backups, unless they have the newest copy of a slot that the last backup lacks.
func (s *Shard) pruneGroupBackups(ctx context.Context, last *groupBackup) error {
	if done, err := s.savedElsewhere(ctx, &last.slots); !done {
		return err
	}
	return s.cfg.Groups.Prune(ctx, s.cfg.Metadata.View(), s.cfg.Shard, last.index)
}

// slotsSaved reports whether the shard may be retired as far as the slots that have left it are concerned.
func (s *Shard) slotsSaved(ctx context.Context) (bool, error) {
	if s.cfg.Groups == nil {
		return true, nil
	}
	return s.savedElsewhere(ctx, new(s.slotTable()))
}

// savedElsewhere reports whether a recovery would need no backup of this shard for the slots that are absent in a table.
// It reads the bucket only until that is so.
func (s *Shard) savedElsewhere(ctx context.Context, table *slots.Table) (bool, error) {
	absent := table.In(slots.Arriving, slots.Gone)
	s.backups.mu.Lock()
	for slot := range absent {
		absent[slot] = absent[slot] && s.backups.handedOver[slot] != table[slot]
	}
	s.backups.mu.Unlock()
	if absent == (slots.Set{}) {
		return true, nil
	}
	if needed, err := s.cfg.Groups.HasNewest(ctx, s.cfg.Metadata.View(), s.cfg.Shard, absent.Slots(), ParseGroupBackup); needed || err != nil {
		return false, err
	}
	s.backups.mu.Lock()
	defer s.backups.mu.Unlock()
	s.backups.handedOver = *table
	return true, nil
}

// GroupBackups backs up the committed offsets of a shard's consumer groups to the object store. It is implemented by
// *recovery.GroupBackups, which documents the methods. Implementations must be safe for concurrent use.
type GroupBackups interface {
	Save(ctx context.Context, clusterID string, shard uint32, recoveryID string, index uint64, data []byte) error
	Prune(ctx context.Context, view *fsm.View, shard uint32, index uint64) error
	Load(ctx context.Context, view *fsm.View, slots []uint32, parse recovery.ParseGroups) ([]recovery.SavedSlot, error)
	HasNewest(ctx context.Context, view *fsm.View, shard uint32, slots []uint32, parse recovery.ParseGroups) (bool, error)
}
