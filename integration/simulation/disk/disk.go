package disk

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// Behavior configures the latency and faults of a disk.
type Behavior struct {
	// Sync is the minimum duration of an fsync or a bbolt transaction. Each takes up to twice as long.
	Sync time.Duration
	// Err, if not nil, is the error that every sync returns: ErrFull or ErrIO. With ErrFull, writes fail too. With
	// ErrIO, writes succeed, because the kernel accepts them into the page cache.
	Err error
	// Stall, if not zero, is the duration of an fsync of any file whose path contains StallIn.
	Stall   time.Duration
	StallIn string
	// Frozen blocks all syncs until a behavior without it is set.
	Frozen bool
}

// Disk is the disk of one incarnation of a node. It is safe for concurrent use.
type Disk struct {
	dir string

	mu          sync.Mutex
	rand        *rand.Rand
	behavior    Behavior
	changed     chan struct{} // closed and replaced by wakeLocked
	off         bool
	files       map[string]*fileState // by path
	ignoreSyncs bool                  // syncs are no-ops; see IgnoreSyncs
	failedPaths []string              // the path of each failed write, sync and transaction
	keptDir     string                // the directory to which Crash copied the files, if the page cache survived
}

var _ raftlog.Disk = (*Disk)(nil)

// fileState holds the writes to a file that a crash can undo.
type fileState struct {
	unsynced []undo
	// dropped holds the writes whose sync failed. They are older than those in unsynced. After a failed sync, the
	// kernel marks the pages as clean, so no later sync makes them durable unless they are written again.
	dropped []undo
}

// markSyncedLocked records that the first n unsynced writes are durable.
func (s *fileState) markSyncedLocked(n int) {
	for _, u := range s.unsynced[:n] {
		var left []undo
		for _, d := range s.dropped {
			left = append(left, d.without(u.offset, u.offset+int64(len(u.old)))...)
		}
		s.dropped = left
	}
	s.unsynced = s.unsynced[n:]
}

// dropLocked records that a sync of the first n unsynced writes failed.
func (s *fileState) dropLocked(n int) {
	s.dropped = append(s.dropped, s.unsynced[:n]...)
	s.unsynced = s.unsynced[n:]
}

// undo holds the bytes that a write has overwritten.
type undo struct {
	offset int64
	old    []byte
}

// without returns the parts of u that lie outside the range from begin to end.
func (u undo) without(begin, end int64) []undo {
	var out []undo
	if n := begin - u.offset; n > 0 {
		out = append(out, undo{u.offset, u.old[:min(n, int64(len(u.old)))]})
	}
	if n := end - u.offset; n < int64(len(u.old)) {
		n = max(n, 0)
		out = append(out, undo{u.offset + n, u.old[n:]})
	}
	return out
}

// ErrOff is returned by a disk whose node has crashed.
var ErrOff = errors.New("the disk is off")

// New returns the disk that holds a node's directory.
func New(dir string, seed uint64, behavior Behavior) *Disk {
	return &Disk{dir: dir, rand: rand.New(rand.NewPCG(seed, 2)), behavior: behavior, changed: make(chan struct{}), files: make(map[string]*fileState)}
}

// Inherit takes over the unsynced writes from the disk of the node's previous incarnation, unless the power was cut.
// Call it before the node starts.
func (d *Disk) Inherit(previous *Disk) error {
	previous.mu.Lock()
	defer previous.mu.Unlock()
	if d.dir != previous.dir && d.dir != previous.keptDir {
		return nil // the power was cut, or the node has a new directory
	}
	for path, s := range previous.files {
		rel, err := filepath.Rel(previous.dir, path)
		if err != nil {
			return err
		}
		d.files[filepath.Join(d.dir, rel)] = &fileState{
			unsynced: slices.Clone(s.unsynced), dropped: slices.Clone(s.dropped),
		}
	}
	return nil
}

// Set changes the disk's behavior.
func (d *Disk) Set(behavior Behavior) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.behavior = behavior
	d.wakeLocked()
}

// wakeLocked makes the frozen syncs check the disk again.
func (d *Disk) wakeLocked() {
	close(d.changed)
	d.changed = make(chan struct{})
}

// IgnoreSyncs turns all later syncs into no-ops, as on a disk with a volatile write cache. No system can survive a
// power cut on such disks, so tests use it to prove that the checks detect data loss.
func (d *Disk) IgnoreSyncs() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ignoreSyncs = true
}

// simulateSync waits for the duration of a sync, and then returns the injected error, if any.
func (d *Disk) simulateSync(path string) error {
	d.mu.Lock()
	for d.behavior.Frozen && !d.off {
		changed := d.changed
		d.mu.Unlock()
		<-changed
		d.mu.Lock()
	}
	if d.off {
		d.mu.Unlock()
		return ErrOff
	}
	wait := d.behavior.Sync
	if wait > 0 {
		wait += time.Duration(d.rand.Int64N(int64(wait)))
	}
	if d.behavior.Stall > 0 && strings.Contains(path, d.behavior.StallIn) {
		wait = d.behavior.Stall
	}
	d.mu.Unlock()
	if wait > 0 {
		<-time.After(wait)
	}
	return d.checkWrite(path)
}

func (d *Disk) err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return ErrOff
	}
	return d.behavior.Err
}

// checkWrite returns the injected error for a write to path, if any, and records the failure.
func (d *Disk) checkWrite(path string) error {
	err := d.err()
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil && !d.off {
		d.failedPaths = append(d.failedPaths, path)
	}
	return err
}

// Failed returns how many writes, syncs and transactions failed before the disk was turned off. After any of these
// fails, a node no longer knows what its disk contains. Failures in a Raft log that has since been reopened do not
// count, because opening a log rereads it as a restart would.
func (d *Disk) Failed() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.failedPaths)
}

func pathErr(op, path string, err error) error {
	if err == nil {
		return nil
	}
	return &os.PathError{Op: op, Path: path, Err: err}
}

// Commit implements raftlog.Disk.
func (d *Disk) Commit(path string) error { return pathErr("sync", path, d.simulateSync(path)) }

// Reread implements raftlog.Disk. It discards the bytes that a failed sync left in the page cache.
func (d *Disk) Reread(path string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if filepath.Base(path) == "durable" { // this file is reread only when a log is opened
		d.failedPaths = slices.DeleteFunc(d.failedPaths, func(p string) bool { return filepath.Dir(p) == filepath.Dir(path) })
	}
	s := d.files[path]
	switch {
	case d.off:
		return pathErr("sync", path, ErrOff)
	case s == nil:
		return nil
	case d.behavior.Err != nil && len(s.unsynced) > 0:
		d.failedPaths = append(d.failedPaths, path)
		s.dropLocked(len(s.unsynced))
		return pathErr("sync", path, d.behavior.Err)
	case !d.ignoreSyncs:
		s.markSyncedLocked(len(s.unsynced))
	}
	if len(s.dropped) == 0 {
		return nil
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	for _, u := range slices.Backward(s.dropped) {
		_, writeErr := f.WriteAt(u.old, u.offset)
		err = errors.Join(err, writeErr)
	}
	s.dropped = nil
	return errors.Join(err, f.Close())
}

// Create implements raftlog.Disk.
func (d *Disk) Create(path string, size int64) (raftlog.File, error) {
	if err := d.checkWrite(path); err != nil {
		return nil, pathErr("create", path, err)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	// Use a sparse file, because preallocating segments would dominate the cost of a run.
	if err := f.Truncate(size); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &file{File: f, d: d, path: path}, nil
}

// Rename implements raftlog.Disk.
func (d *Disk) Rename(from, to string) error {
	if err := d.simulateSync(to); err != nil {
		return pathErr("rename", from, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.files[from]; s != nil {
		delete(d.files, from)
		d.files[to] = s
	}
	return os.Rename(from, to)
}

// Remove implements raftlog.Disk.
func (d *Disk) Remove(path string) error {
	if err := d.err(); err != nil {
		return pathErr("remove", path, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.files, path)
	return os.Remove(path)
}

// OpenFile implements raftlog.Disk.
func (d *Disk) OpenFile(path string, flag int, perm os.FileMode) (raftlog.File, error) {
	f, err := os.OpenFile(path, flag, perm)
	if err != nil {
		return nil, err
	}
	return &file{File: f, d: d, path: path}, nil
}

// stateLocked returns a file's state.
func (d *Disk) stateLocked(path string) *fileState {
	s := d.files[path]
	if s == nil {
		s = &fileState{}
		d.files[path] = s
	}
	return s
}

// file is an open file. Writes go to the real file immediately, and the file's state records how to undo them.
type file struct {
	*os.File

	d    *Disk
	path string
}

// WriteAt implements io.WriterAt.
func (f *file) WriteAt(b []byte, off int64) (int, error) {
	if !errors.Is(f.d.err(), ErrIO) {
		if err := f.d.checkWrite(f.path); err != nil {
			return 0, pathErr("write", f.path, err)
		}
	}
	old := make([]byte, len(b))
	n, err := f.ReadAt(old, off)
	if n < len(old) && err == nil {
		return 0, fmt.Errorf("read %s: got %d of %d bytes", f.path, n, len(old))
	}
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	s := f.d.stateLocked(f.path)
	s.unsynced = append(s.unsynced, undo{off, old})
	return f.File.WriteAt(b, off)
}

// Sync implements raftlog.File. If it succeeds, all writes that preceded the call are durable. If it fails, no retry
// makes those writes durable.
func (f *file) Sync() error {
	f.d.mu.Lock()
	writesToSync := len(f.d.stateLocked(f.path).unsynced)
	f.d.mu.Unlock()
	err := f.d.simulateSync(f.path)
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	s := f.d.stateLocked(f.path)
	writesToSync = min(writesToSync, len(s.unsynced))
	switch {
	case f.d.off:
		err = ErrOff
	case err != nil:
		s.dropLocked(writesToSync)
	case !f.d.ignoreSyncs:
		s.markSyncedLocked(writesToSync)
	}
	return pathErr("sync", f.path, err)
}

// Errors for Behavior.Err.
var (
	ErrFull error = syscall.ENOSPC
	ErrIO   error = syscall.EIO
)
