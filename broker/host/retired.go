package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
)

// discardRetired stops the replicas of retired shards and deletes their files, including the files of shards that were
// retired while this node was down. It needs no confirmation, because even a stale view is right about a retired
// shard: that state is final. Only Run calls it.
func (h *Host) discardRetired(view *fsm.View) {
	for _, number := range view.ShardsIn(fsm.ShardRetired) {
		if h.discarded[number] {
			continue
		}
		if err := h.discardShard(number); err != nil {
			h.log.Warn("failed to remove the replica of a retired shard; retrying", "shard", number, "error", err)
			continue
		}
		h.discarded[number] = true
	}
}

func (h *Host) discardShard(number uint32) error {
	h.mu.Lock()
	running := h.running[number]
	delete(h.reopen, number)
	h.mu.Unlock()
	if running != nil {
		if err := h.stop(number, running); err != nil {
			return fmt.Errorf("close replica %s: %w", running.replicaID, err)
		}
	}
	dir := h.shardDir(number)
	names, err := replica.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := replica.Discard(filepath.Join(dir, name)); err != nil {
			return err
		}
		h.log.Info("removed the replica of a retired shard", "shard", number, "replica", h.cfg.NodeID+"/"+name)
	}
	// A directory with unrelated files stays. ErrExist matches the error for a directory that is not empty.
	if err := os.Remove(dir); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
