package bootstrap

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// removedField distinguishes the rejection of a removed node from other rejections with the same reason.
	removedField = "registered"
	// asideDirName is the directory for the files of a removed node. The files are first moved to the directory
	// movingDirName, so that the node can detect an unfinished move after a crash.
	asideDirName  = "removed"
	movingDirName = "removed.part"
)

// WasRemoved reports whether err is the metadata leader's response that this node was removed from the cluster. A node
// is removed only after no Raft group depends on it.
func WasRemoved(err error) bool {
	r, ok := errors.AsType[*fsm.Rejection](err)
	return ok && r.Reason == reason.WrongNodeState && r.Field == removedField
}

// SetAside moves the files of a removed node to a subdirectory and returns its path. The node then starts as a fresh
// node. SetAside deletes the files of any earlier removal, so that they do not accumulate. The node must be stopped.
func SetAside(dir string) (string, error) {
	lock, err := LockDir(dir)
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // Nothing was written to the lock file.
	if err := os.MkdirAll(filepath.Join(dir, movingDirName), 0o755); err != nil {
		return "", err
	}
	if err := disk.Sync(dir); err != nil {
		return "", err
	}
	return filepath.Join(dir, asideDirName), finishSetAside(dir)
}

// RemoveAsideRecords deletes the shard replicas that SetAside has moved, and keeps the other files. No Raft group
// depends on the replicas of a removed node, and nothing would ever truncate their logs.
func RemoveAsideRecords(dir string) error {
	if err := os.RemoveAll(filepath.Join(dir, asideDirName, "shards")); err != nil {
		return fmt.Errorf("delete the shards of the removed node: %w", err)
	}
	return nil
}

// finishSetAside completes a move that SetAside started. It moves only the node's own files, because the directory may
// also contain a local object store.
func finishSetAside(dir string) error {
	moving, aside := filepath.Join(dir, movingDirName), filepath.Join(dir, asideDirName)
	if _, err := os.Stat(moving); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range []string{"shards", "meta", "scrub.json", identityFileName} {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(moving, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("set aside the files of the removed node: %w", err)
		}
	}
	if err := errors.Join(disk.Sync(moving), disk.Sync(dir), os.RemoveAll(aside)); err != nil {
		return fmt.Errorf("set aside the files of the removed node: %w", err)
	}
	return disk.Rename(moving, aside)
}
