package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	// leaderPollInterval is short because a cluster with old disks accepts writes from its election until the first check.
	leaderPollInterval = 20 * time.Millisecond
	// guardRetryInterval is the time between the attempts of the first check.
	guardRetryInterval = time.Second
)

// ErrBehindBucket means that the metadata group has lost committed changes, as it does when it starts from old disks.
var ErrBehindBucket = errors.New("the cluster's metadata is older than its bucket")

// Guard keeps a cluster that has started from old disks from changing its bucket. It is safe for concurrent use.
//
// A backup contains only committed changes. After a barrier, the metadata therefore includes every backup that was
// listed before the barrier, unless a quorum has lost committed entries. A replica that is merely lagging, or a deposed
// leader, catches up in the barrier or fails it.
//
// Raft indexes alone cannot show the loss, because the log of the old disks keeps growing. A backup is instead named
// after the index of a BeginBackup command, which a leader proposes only after a successful check. In a cluster with
// old disks, the index of the last such command stays below the newest backup's forever.
type Guard struct {
	metadata Metadata
	bucket   object.Bucket
	log      *slog.Logger

	first  chan struct{} // semaphore for the first check, which may download a backup
	passed chan struct{} // closed when the first check has passed

	storeErr atomic.Pointer[error] // why the first check last failed to read the bucket

	failOnce sync.Once
	failed   chan struct{} // closed when a check has returned ErrBehindBucket
	err      error         // valid once failed is closed
}

// NewGuard returns a Guard for a bucket. log may be nil.
func NewGuard(metadata Metadata, b object.Bucket, log *slog.Logger) *Guard {
	return &Guard{
		metadata: metadata, bucket: b, log: cmp.Or(log, slog.New(slog.DiscardHandler)).With("logger", "recovery"),
		first: make(chan struct{}, 1), passed: make(chan struct{}), failed: make(chan struct{}),
	}
}

// Run makes the first check as soon as that is possible. It returns ErrBehindBucket once any check has, and nil when
// ctx is done.
func (g *Guard) Run(ctx context.Context) error {
	for ctx.Err() == nil && !isClosed(g.passed) && g.Err() == nil {
		delay := leaderPollInterval
		if _, ok := g.metadata.Leader(); ok && g.metadata.View().ClusterID() != "" {
			err := g.admit(ctx)
			if err == nil || g.Err() != nil {
				break
			}
			g.log.Debug("failed to compare the metadata with the bucket; retrying", "error", err)
			delay = guardRetryInterval
		}
		_ = pause.For(ctx, delay) // The loop condition checks ctx.
	}
	select {
	case <-ctx.Done():
	case <-g.failed:
	}
	return g.Err()
}

// Err returns ErrBehindBucket if any check has, and nil otherwise. It does not block.
func (g *Guard) Err() error {
	if isClosed(g.failed) {
		return g.err
	}
	return nil
}

// Blocked returns the failure of the object store that keeps the first check from passing, or nil. It does not block.
func (g *Guard) Blocked() error {
	if err := g.storeErr.Load(); err != nil && *err != nil {
		return fmt.Errorf("uploads wait for a comparison with the metadata backups: %w", *err)
	}
	return nil
}

// Check returns nil only if the metadata includes the newest backup that is in the bucket now. ErrBehindBucket and
// ErrSuperseded are permanent. Any other error means that the object store or the metadata group is unavailable.
func (g *Guard) Check(ctx context.Context) error {
	if isClosed(g.passed) && g.Err() == nil {
		return g.check(ctx, false)
	}
	return g.admit(ctx)
}

// admit is like Check, but sends no request once the first check has passed.
func (g *Guard) admit(ctx context.Context) error {
	select {
	case g.first <- struct{}{}:
		defer func() { <-g.first }()
	case <-g.passed:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := g.Err(); err != nil || isClosed(g.passed) {
		return err
	}
	if err := g.check(ctx, true); err != nil {
		return err
	}
	close(g.passed)
	return nil
}

func (g *Guard) check(ctx context.Context, first bool) error {
	v := g.metadata.View()
	if v.ClusterID() == "" {
		return errors.New("this node has not applied any metadata yet")
	}
	e, err := g.collect(ctx, v, first)
	if first && !errors.Is(err, context.Canceled) {
		g.storeErr.Store(&err)
	}
	if err != nil {
		return fmt.Errorf("compare the metadata with the bucket: %w", err)
	}
	if e.missedBy(g.metadata.View()) == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := g.metadata.Barrier(ctx); err != nil {
		return fmt.Errorf("catch up with the newest backup: %w", err)
	}
	if missed := e.missedBy(g.metadata.View()); missed != nil {
		g.failOnce.Do(func() {
			g.err = fmt.Errorf("%w: it lacks the changes in backup %s of %s", ErrBehindBucket, missed.Name, missed.ModTime.UTC().Format(time.RFC3339))
			close(g.failed)
		})
	}
	return g.Err()
}

// evidence holds the newest backups of a recovery epoch. A backup is zero if there is none.
type evidence struct {
	metadata, schemas backup
	// content is the content of the metadata backup, or nil if it was not read.
	content *fsm.View
}

// missedBy returns a backup with changes that v lacks, or nil.
func (e *evidence) missedBy(v *fsm.View) *backup {
	switch {
	case e.metadata.index > backupIndex(v), e.content != nil && v.Lacks(e.content):
		return &e.metadata
	case e.schemas.index > v.Schemas().Revision():
		return &e.schemas
	default:
		return nil
	}
}

// backupIndex returns the index in the name of a backup of v.
func backupIndex(v *fsm.View) uint64 { return cmp.Or(v.BackupIndex(), v.Index()) }

func (g *Guard) collect(ctx context.Context, v *fsm.View, first bool) (e evidence, err error) {
	if err := CheckSuperseded(ctx, g.bucket, v.ClusterID(), v.RecoveryID()); err != nil {
		return e, err
	}
	if e.metadata, err = g.newest(ctx, v, metadataPrefix(v.ClusterID())); err != nil || !first {
		return e, err
	}
	// A bucket policy from before the schema registry may not allow its prefix.
	if e.schemas, err = g.newest(ctx, v, schemaChangesPrefix(v.ClusterID())); err != nil && !errors.Is(err, object.ErrDenied) {
		return e, err
	}
	// Disks from before FeatureLevelSafeguards have only their Raft index, so the contents are compared as well.
	if v.BackupIndex() == 0 && e.metadata.Name != "" {
		e.content, err = g.readBackup(ctx, e.metadata.Name)
		return e, err
	}
	return e, ctx.Err()
}

// readBackup returns the content of a metadata backup. It returns nil if only that object is unreadable, because one object
// must not stop all uploads. It returns an error if the object store serves no downloads.
func (g *Guard) readBackup(ctx context.Context, name string) (*fsm.View, error) {
	read := func(name string) (*fsm.View, error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return readView(ctx, g.bucket, name)
	}
	content, err := read(name)
	if err == nil {
		return content, nil
	}
	if _, probeErr := read(name + ".absent"); !errors.Is(probeErr, object.ErrNotFound) && !errors.Is(probeErr, object.ErrDenied) {
		return nil, err
	}
	// An outage may have ended just before the probe.
	if content, err = read(name); err != nil && ctx.Err() == nil {
		g.log.Warn("failed to read the newest metadata backup; comparing only its index with the metadata", "error", err)
	}
	return content, ctx.Err()
}

// newest returns the newest backup under a prefix that has the recovery epoch of v.
func (g *Guard) newest(ctx context.Context, v *fsm.View, prefix string) (backup, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	all, err := listBackups(ctx, g.bucket, prefix)
	for _, b := range slices.Backward(all) {
		if b.epoch == epochOf(v.RecoveryID()) {
			return b, nil
		}
	}
	return backup{}, err
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Bucket returns the bucket with writes and deletes that fail unless the first check passes. Writes are included because
// an upload from old disks has other records at offsets that the bucket already holds, and a recovery could choose it.
func (g *Guard) Bucket() object.Bucket { return guardedBucket{g.bucket, g} }

type guardedBucket struct {
	object.Bucket

	guard *Guard
}

// Put implements object.Bucket.
func (b guardedBucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	if err := b.guard.admit(ctx); err != nil {
		return err
	}
	return b.Bucket.Put(ctx, name, body, sizeBytes)
}

// Delete implements object.Bucket.
func (b guardedBucket) Delete(ctx context.Context, name string) error {
	if err := b.guard.admit(ctx); err != nil {
		return err
	}
	return b.Bucket.Delete(ctx, name)
}
