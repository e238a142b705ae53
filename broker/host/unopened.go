package host

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"syscall"

	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/internal/ranges"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// isFileError reports whether a replica's own files have caused an error. Errors of the metadata group are routine
// during an election, and the status reports a missing leader by itself.
func isFileError(err error) bool {
	_, isPathError := errors.AsType[*fs.PathError](err)
	return isPathError || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EMFILE) ||
		errors.Is(err, raftlog.ErrCorrupt) || errors.Is(err, replica.ErrMissing) || errors.Is(err, shard.ErrSnapshotCorrupt)
}

// noteUnopened keeps those errors of a reconciliation, by shard, that keep a replica from running.
func (h *Host) noteUnopened(failures map[uint32]error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(failures, func(number uint32, err error) bool { return h.running[number] != nil || !isFileError(err) })
	h.unopened = failures
}

// ReplicaProblem returns the shards whose replicas this node cannot open, with the first one's error, or "".
func (h *Host) ReplicaProblem() string {
	h.mu.RLock()
	defer h.mu.RUnlock()
	switch numbers := slices.Sorted(maps.Keys(h.unopened)); len(numbers) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("shard %d: %v", numbers[0], h.unopened[numbers[0]])
	default:
		return fmt.Sprintf("shards %s; in shard %d: %v", ranges.Format(numbers, ", "), numbers[0], h.unopened[numbers[0]])
	}
}
