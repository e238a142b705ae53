package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	// callTimeout limits the duration of a small request to the object store. transferTimeout limits the duration of a
	// backup's upload or download. The download of a metadata backup may take longer, but may not stall for that long.
	callTimeout     = 30 * time.Second
	transferTimeout = 5 * time.Minute
	// deleteTimeout limits the deletion of an old backup. It is short because the next backup waits for it.
	deleteTimeout = 5 * time.Second
	// parallelDeletes is the number of old backups that are deleted concurrently.
	parallelDeletes = 8
	// maxMetaBytes limits the size of a backup that is read into memory. Metadata backups are streamed instead.
	maxMetaBytes = 4 << 30
)

// backup describes a backup object in the bucket.
type backup struct {
	position
	object.Attributes
}

// compare orders backups from oldest to newest.
func (s backup) compare(o backup) int { return s.position.compare(o.position) }

// newestName returns the name of the last backup, or "" if there is none.
func newestName(all []backup) string {
	if len(all) == 0 {
		return ""
	}
	return all[len(all)-1].Name
}

// listBackups returns the backups under a prefix, from oldest to newest.
func listBackups(ctx context.Context, b object.Lister, prefix string) ([]backup, error) {
	var all []backup
	err := object.Walk(ctx, b, prefix, func(a object.Attributes) error {
		if p, ok := parsePosition(prefix, a.Name); ok {
			all = append(all, backup{p, a})
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", prefix, err)
	}
	slices.SortFunc(all, backup.compare)
	return all, nil
}

func put(ctx context.Context, b object.Bucket, name string, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	if err := b.Put(ctx, name, bytes.NewReader(data), int64(len(data))); err != nil {
		return fmt.Errorf("put %s: %w", name, err)
	}
	return nil
}

// get reads an entire object of at most maxBytes.
func get(ctx context.Context, b object.Bucket, name string, maxBytes int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	rc, err := b.Get(ctx, name, 0, -1)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	data, err := io.ReadAll(io.LimitReader(rc, maxBytes+1))
	if err = errors.Join(err, rc.Close()); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if int64(len(data)) > maxBytes {
		return nil, fmt.Errorf("read %s: object exceeds the limit of %d bytes", name, maxBytes)
	}
	return data, nil
}

// isUnusable reports whether an error means that the backup is corrupt, unsupported or missing, as opposed to a failure
// of the object store.
func isUnusable(err error) bool {
	return errors.Is(err, fsm.ErrSnapshotCorrupt) || errors.Is(err, fsm.ErrSnapshotVersion) || errors.Is(err, object.ErrNotFound)
}

// minBackups is the minimum number of backups that are kept.
const minBackups = 3

// oldBackups returns the backups that are older than the grace period, except for the newest minBackups. A backup with
// a time in the future is old if a later one is.
func oldBackups(all []backup, grace time.Duration, now time.Time) []backup {
	n := 0
	for i, b := range all {
		if age := now.Sub(b.ModTime); age > grace {
			n = i + 1
		} else if age >= 0 {
			break
		}
	}
	return all[:min(n, max(len(all)-minBackups, 0))]
}

// removeOld deletes the old backups under a prefix.
func removeOld(ctx context.Context, b object.Bucket, prefix string, grace time.Duration, now time.Time) error {
	all, err := listBackups(ctx, b, prefix)
	if err != nil {
		return err
	}
	return removeBackups(ctx, b, oldBackups(all, grace, now))
}

// removeBackups deletes backups, and returns the first error. It works in a random order and continues after a few
// failures, so that a backup that cannot be deleted does not keep the others.
func removeBackups(ctx context.Context, b object.Bucket, all []backup) error {
	var eg errgroup.Group
	eg.SetLimit(parallelDeletes)
	var failures atomic.Int32
	for _, i := range rand.Perm(len(all)) {
		if failures.Load() >= parallelDeletes {
			break
		}
		eg.Go(func() error {
			attemptCtx, cancel := context.WithTimeout(ctx, deleteTimeout)
			defer cancel()
			if err := b.Delete(attemptCtx, all[i].Name); err != nil {
				failures.Add(1)
				return fmt.Errorf("delete %s: %w", all[i].Name, err)
			}
			return nil
		})
	}
	return eg.Wait()
}
