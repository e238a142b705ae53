package shard

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/internal/disk"
)

const (
	// diskCheckInterval is how long a measurement of the free disk space is cached.
	diskCheckInterval = 250 * time.Millisecond
	// minSnapshotMargin is the least free disk space that a snapshot needs in addition to the size of its batches.
	minSnapshotMargin = 16 << 20
)

// Budget limits the total size of a node's shard logs and reserves free disk space. It is safe for concurrent use.
type Budget struct {
	dir          string
	maxLogBytes  int64
	minFreeBytes int64
	erasing      chan struct{} // holds a value while a shard erases deleted entries

	mu         sync.RWMutex
	usage      map[uint32]func() int64
	start      time.Time
	measuredAt atomic.Int64 // time of the last measurement, relative to start because the wall clock may jump
	free       atomic.Int64
}

// NewBudget returns a budget that limits the logs under dir to maxLogBytes in total and keeps minFreeBytes free on the
// disk.
func NewBudget(dir string, maxLogBytes, minFreeBytes int64) *Budget {
	return &Budget{
		dir: dir, maxLogBytes: maxLogBytes, minFreeBytes: minFreeBytes, erasing: make(chan struct{}, 1),
		start: time.Now().Add(-diskCheckInterval), usage: make(map[uint32]func() int64),
	}
}

// eraseInTurn calls erase once no other shard of the node is erasing. A shard cannot append while it copies a WAL
// segment, and concurrent copies would prolong each other.
func (b *Budget) eraseInTurn(ctx context.Context, erase func(context.Context) error) error {
	select {
	case b.erasing <- struct{}{}:
		defer func() { <-b.erasing }()
		return erase(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (b *Budget) register(shard uint32, usage func() int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.usage[shard] = usage
}

func (b *Budget) unregister(shard uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.usage, shard)
}

// LogBytes returns the total size of the node's shard logs.
func (b *Budget) LogBytes() int64 {
	b.mu.RLock()
	defer b.mu.RUnlock()
	var n int64
	for _, f := range b.usage {
		n += f()
	}
	return n
}

// Check returns an error that wraps ErrLogFull or ErrDiskFull if the node must not accept more records.
func (b *Budget) Check() error {
	if used := b.LogBytes(); used >= b.maxLogBytes {
		return fmt.Errorf("%w: %d of %d bytes used", ErrLogFull, used, b.maxLogBytes)
	}
	return b.checkDisk()
}

// checkDisk returns ErrDiskFull if the free disk space is below the minimum.
func (b *Budget) checkDisk() error {
	free, err := b.freeBytes()
	if err != nil {
		return fmt.Errorf("check free disk space of %s: %w", b.dir, err)
	}
	if free < b.minFreeBytes {
		return fmt.Errorf("%w: %d bytes free, %d required in %s", ErrDiskFull, free, b.minFreeBytes, b.dir)
	}
	return nil
}

// CheckGroups returns ErrDiskFull if the node must not accept consumer group entries, such as membership changes and
// offset commits. These entries are small, so they may use half of the space that Check reserves. The other half must
// stay free, because the node exits if the disk fills up completely.
func (b *Budget) CheckGroups() error {
	free, err := b.freeBytes()
	if err == nil && free < b.minFreeBytes/2 {
		err = fmt.Errorf("%w: %d bytes free in %s", ErrDiskFull, free, b.dir)
	}
	return err
}

// checkSnapshot returns ErrDiskFull unless the disk has room for a snapshot with batches of the given size. The margin
// is for the rest of the state, and for the other shards, which may write their snapshots at the same time.
func (b *Budget) checkSnapshot(batchBytes int64) error {
	free, err := b.freeBytes()
	if required := batchBytes + max(b.minFreeBytes/2, minSnapshotMargin); err == nil && free < required {
		err = fmt.Errorf("%w: %d bytes free, %d required for a snapshot in %s", ErrDiskFull, free, required, b.dir)
	}
	return err
}

func (b *Budget) freeBytes() (int64, error) {
	now := int64(time.Since(b.start))
	if now-b.measuredAt.Load() < int64(diskCheckInterval) {
		return b.free.Load(), nil
	}
	space, err := disk.StatSpace(b.dir)
	if err != nil {
		return 0, err
	}
	b.free.Store(space.Free)
	b.measuredAt.Store(now)
	return space.Free, nil
}
