package shard

import (
	"bytes"
	"context"
	"fmt"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// runGroupBackups periodically backs up the committed offsets to the object store while this replica is the leader. It
// writes at most one backup per upload interval, and none if the offsets have not changed.
func (s *Shard) runGroupBackups(ctx context.Context) {
	if s.cfg.Groups == nil {
		return
	}
	var backupIndex uint64
	for pause.For(ctx, max(s.cfg.UploadInterval, uploadTick)) == nil {
		if s.groupsIndex() == backupIndex {
			continue
		}
		index, err := s.backUpGroups(ctx, s.cfg.Metadata.View().RecoveryID(), backupIndex)
		if err != nil {
			if ctx.Err() == nil {
				s.log.Warn("failed to back up consumer group offsets to the object store; retrying", "error", err)
			}
			continue
		}
		backupIndex = index
	}
}

// groupsIndex returns the index of the last entry that may have changed the committed offsets.
func (s *Shard) groupsIndex() uint64 {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.state.groupsIndex
}

// backUpGroups writes the committed offsets to the object store and returns the Raft index that the backup reflects.
// The backup is a shard snapshot that contains only the offsets.
//
// If a transaction has committed offsets since the backup at previousIndex, the new backup waits until the records of
// that transaction are in the object store. A recovery could otherwise restore the offsets but lose the records, and
// the group would skip the input from which they were computed.
func (s *Shard) backUpGroups(ctx context.Context, recoveryID string, previousIndex uint64) (index uint64, err error) {
	s.fsm.mu.RLock()
	st := s.fsm.state
	sn := &snapshot{header: st.header(s.cfg.Shard), hosted: st.groups.OffsetItems()}
	s.fsm.mu.RUnlock()
	if sn.header.GetTransactionalOffsetsIndex() > previousIndex {
		if err := s.awaitOutputs(ctx); err != nil {
			return 0, fmt.Errorf("wait for the upload of committed transactions: %w", err)
		}
	}
	var data bytes.Buffer
	if err := sn.write(&data); err != nil {
		return 0, err
	}
	index = sn.header.GetGroupsIndex()
	return index, s.cfg.Groups.Save(ctx, s.cfg.ClusterID, s.cfg.Shard, recoveryID, index, data.Bytes())
}

// GroupBackups backs up the committed offsets of a shard's consumer groups to the object store. It is implemented by
// *recovery.GroupBackups. Implementations must be safe for concurrent use.
type GroupBackups interface {
	// Save writes a backup. The previous backup is deleted later.
	Save(ctx context.Context, clusterID string, shard uint32, recoveryID string, index uint64, data []byte) error
	// Load calls parse with the newest backup from before the given recovery. If parse fails, it tries the next older
	// backup. found reports whether parse accepted a backup.
	//
	// epochStarts holds the metadata at the start of each recovery epoch after that backup, up to and including the
	// epoch of recoveryID. An element is nil if its metadata is no longer available.
	Load(ctx context.Context, clusterID string, shard uint32, recoveryID string, parse func([]byte) error) (epochStarts []*fsm.View, found bool, err error)
}
