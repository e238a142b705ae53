package replica

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// Checkpoint takes a snapshot and truncates the log up to the snapshot's index, but keeps the newest RetainBytes of the
// log. It does nothing if no entry was applied since the last checkpoint.
func (r *Replica) Checkpoint() error {
	r.checkpointMu.Lock()
	defer r.checkpointMu.Unlock()
	index := r.AppliedIndex()
	if index <= r.checkpointIndex {
		return nil
	}
	switch err := r.raft.Snapshot().Error(); {
	case err == nil:
		r.truncatable.Store(r.captured.Load())
	case !errors.Is(err, raft.ErrNothingNewToSnapshot):
		return fmt.Errorf("take a snapshot of %s: %w", r.cfg.Group, err)
	}
	// The snapshot may include entries that were applied in the meantime.
	metas, err := r.snapshots.List()
	if err != nil {
		return fmt.Errorf("list the snapshots of %s: %w", r.cfg.Group, err)
	}
	for _, newest := range metas {
		index = max(index, newest.Index)
	}
	r.checkpointIndex = index
	return nil
}

// SetRetainBytes replaces Config.RetainBytes, starting with the next checkpoint.
func (r *Replica) SetRetainBytes(n int64) { r.retainBytes.Store(n) }

// setTrailingLogs sets TrailingLogs so that the next truncation keeps RetainBytes of the current log.
func (r *Replica) setTrailingLogs() error {
	trailing := uint64(0)
	if last, from := r.raft.LastIndex(), r.store.IndexRetaining(r.retainBytes.Load()); from <= last {
		trailing = last - from + 1
	}
	if err := r.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = trailing }); err != nil {
		return fmt.Errorf("set trailing logs of %s: %w", r.cfg.Group, err)
	}
	return nil
}
