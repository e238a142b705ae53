package raftlog

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/iomutex"
)

// backend stores log entries, with their CRCs, and key-value pairs in files.
type backend interface {
	io.Closer
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
	// GetLog reads an entry as it is stored, including its CRC (see unseal).
	GetLog(index uint64, out *raft.Log) error
	// StoreLogs appends entries and syncs them.
	StoreLogs(logs []*raft.Log) error
	DeleteRange(from, to uint64) error
	// removeSpares deletes the files that are kept for reuse.
	removeSpares() error
	// eraseNext removes some deleted entries from the files, or reports that none are left.
	eraseNext() (done bool, err error)
	// Set writes and syncs a value.
	Set(key, val []byte) error
	// Get returns nil, or errKeyNotFound, for a key that was never set.
	Get(key []byte) ([]byte, error)
	// file returns the path of the file that stores an entry, for error messages.
	file(index uint64) string
	// files returns the paths of the files that store entries.
	files() []string
	// visit calls fn, in order, for every entry from first through last. It returns a *CorruptError for the first entry
	// that is missing or corrupt. It may be called only once.
	visit(first, last uint64, fn func(index uint64, e scannedEntry) error) error
}

// Store is a Raft replica's log store and stable store. The caller must call Verify after opening it and before using
// it. It is safe for concurrent use.
type Store struct {
	cfg        Config
	backend    backend
	durable    *durableFile
	stableFile string // the file that stores the term and the vote

	fatalOnce sync.Once
	failure   atomic.Pointer[error] // the error of the first failed write
	closed    atomic.Bool
	closeOnce sync.Once
	closeErr  error

	start      time.Time
	storeTimer callTimer // times the current StoreLogs call
	syncTimer  callTimer // times the current background write

	stableMu iomutex.Mutex // serializes writes of the term and the vote
	writeMu  iomutex.Mutex // serializes calls that add or delete entries; acquired before mu

	wakeWriter  chan struct{} // wakes runWriter
	stopWriting chan struct{}
	writerDone  chan struct{} // closed when runWriter has returned; nil until it starts

	// synced is the index before the first pending entry, or math.MaxUint64 if no entry is pending. It is written with
	// mu held.
	synced atomic.Uint64

	mu           sync.RWMutex // guards the fields below; never held during file I/O
	cache        cache
	sizes        sizes
	ages         ages
	first        uint64
	last         uint64
	pending      []*raft.Log // the last entries of the log, which are not on disk yet
	pendingBytes int
	changed      chan struct{} // closed and replaced when pending shrinks, a write fails or the store closes
}

var (
	_ raft.LogStore          = (*Store)(nil)
	_ raft.StableStore       = (*Store)(nil)
	_ raft.MonotonicLogStore = (*Store)(nil)
)

// Create creates the durable index file of a new store in dir. The first open creates the other files. The caller must
// sync dir.
func Create(dir string) error { return createDurable(filepath.Join(dir, durableName)) }

// Exists reports whether Create has been called for dir.
func Exists(dir string) (bool, error) {
	_, err := os.Stat(filepath.Join(dir, durableName))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// newStore opens the durable index and validates the database file. If the store has been opened before, the database
// file must exist, because bbolt would silently create a new one.
func newStore(cfg Config, name string) (*Store, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	s := &Store{
		cfg: cfg, stableFile: filepath.Join(cfg.Dir, name), cache: cache{maxBytes: cfg.CacheBytes}, ages: ages{maxAge: cfg.MaxAge},
		stableMu: iomutex.New(), writeMu: iomutex.New(), start: time.Now(),
		wakeWriter: make(chan struct{}, 1), stopWriting: make(chan struct{}), changed: make(chan struct{}),
	}
	s.synced.Store(math.MaxUint64)
	d, err := openDurable(s.cfg.Disk, filepath.Join(cfg.Dir, durableName))
	if err != nil {
		return nil, err
	}
	if _, err = os.Stat(s.stableFile); err != nil && (d.opened() || !errors.Is(err, os.ErrNotExist)) {
		return nil, errors.Join(corrupt(s.stableFile, 0, err), d.close())
	}
	// Reread the file before bbolt maps it, because the previous process may have exited after a failed fsync.
	if err := errors.Join(reread(s.cfg.Disk, s.stableFile), checkBolt(s.stableFile)); err != nil {
		return nil, errors.Join(corrupt(s.stableFile, 0, err), d.close())
	}
	s.durable = d
	return s, nil
}

// finishOpen attaches the backend and starts the background writer. If err is not nil, it closes the store instead.
func (s *Store) finishOpen(b backend, err error) (*Store, error) {
	s.backend = b
	if err = errors.Join(err, s.durable.markOpened()); err != nil {
		return nil, errors.Join(fmt.Errorf("open log store: %w", err), s.Close())
	}
	s.writerDone = make(chan struct{})
	go func() { // joined by Close
		defer close(s.writerDone)
		s.runWriter()
	}()
	return s, nil
}

// IsMonotonic implements raft.MonotonicLogStore. The log must not have gaps, because a gap would look like lost
// entries.
func (s *Store) IsMonotonic() bool { return true }

// fatal reports err to Config.Fatal, unless an error was already reported, and returns err.
func (s *Store) fatal(err error) error {
	s.fatalOnce.Do(func() { s.cfg.Fatal(err) })
	return err
}

// failedWrite reports a fatal write error. The store rejects all later writes, because the contents of the disk are
// unknown after a failed fsync.
func (s *Store) failedWrite(what string, err error) error {
	err = fmt.Errorf("%s: %w", what, err)
	s.failure.CompareAndSwap(nil, &err)
	s.updateAndNotify(func() {})
	return s.fatal(err)
}

// failedRead reports a fatal read error, unless the store has been closed in the meantime.
func (s *Store) failedRead(err error) error {
	if s.closed.Load() {
		return ErrClosed
	}
	return s.fatal(err)
}

// usable returns an error if a write has failed or the store is closed.
func (s *Store) usable() error {
	if err := s.failure.Load(); err != nil {
		return fmt.Errorf("an earlier write failed: %w", *err)
	}
	if s.closed.Load() {
		return ErrClosed
	}
	return nil
}

// FirstIndex implements raft.LogStore.
func (s *Store) FirstIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.first, nil
}

// LastIndex implements raft.LogStore.
func (s *Store) LastIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.last, nil
}

// LogBytes returns the total size of the entries in the log.
func (s *Store) LogBytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.sizes.total
}

// IndexRetaining returns the first index of the longest suffix of the log that fits in the given number of bytes.
func (s *Store) IndexRetaining(bytes int64) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.sizes.retaining(bytes)
}

// SetCacheBytes changes Config.CacheBytes and evicts any excess immediately.
func (s *Store) SetCacheBytes(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cache.maxBytes = n
	s.cache.evictFor(0)
}

// CacheMemoryBytes returns the memory that the cached entries use.
func (s *Store) CacheMemoryBytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.cache.memoryBytes()
}

// getCached copies an entry from memory into out. hit reports whether the entry was in memory, and inLog reports
// whether the log contains it at all.
func (s *Store) getCached(index uint64, out *raft.Log) (hit, inLog bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.last == 0 || index < s.first || index > s.last {
		return false, false
	}
	l := s.cache.get(index)
	if n := len(s.pending); l == nil && n > 0 && index >= s.pending[0].Index {
		l = s.pending[index-s.pending[0].Index]
	}
	if l != nil {
		*out = *l
	}
	return l != nil, true
}

// readAttempts is the number of failed reads after which an entry is considered corrupt. One failure is not enough,
// because the entry may have been replaced or deleted during the read.
const readAttempts = 3

// GetLog implements raft.LogStore. A CRC mismatch is fatal to the node. The caller must not modify the entry's data.
func (s *Store) GetLog(index uint64, out *raft.Log) error {
	for try := 1; ; try++ {
		hit, inLog := s.getCached(index, out)
		switch {
		case hit:
			return nil
		case s.closed.Load():
			return ErrClosed
		case !inLog:
			return raft.ErrLogNotFound
		}
		if err := s.read(index, out); err == nil {
			s.cfg.Writes.countCacheMiss(out)
			return nil
		} else if try == readAttempts {
			return s.failedRead(err)
		}
	}
}

// ReadUnverified fills dst with the data of an entry, starting at position at. It does not read the rest of the entry, so
// it cannot verify the entry's CRC. The caller must verify the bytes by other means, and call GetLog if that fails or if
// ReadUnverified returns an error, which is never fatal to the node.
func (s *Store) ReadUnverified(index uint64, at int, dst []byte) error {
	var l raft.Log
	hit, inLog := s.getCached(index, &l)
	w, isWAL := s.backend.(*wal)
	switch {
	case !inLog:
		return raft.ErrLogNotFound
	case hit && at+len(dst) > len(l.Data):
		return io.ErrUnexpectedEOF
	case hit:
		copy(dst, l.Data[at:])
		return nil
	case s.closed.Load():
		return ErrClosed
	case !isWAL:
		return errors.ErrUnsupported
	default:
		return w.readData(index, at, dst)
	}
}

// Reread makes later calls to Check read from the disk instead of the page cache. This does not work for the bbolt
// backend, whose file is memory-mapped.
func (s *Store) Reread() error {
	for _, path := range s.backend.files() {
		if err := reread(s.cfg.Disk, path); err != nil {
			return err
		}
	}
	return nil
}

// reread calls d.Reread and ignores a missing file.
func reread(d Disk, path string) error {
	if err := d.Reread(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("sync %s before reading it: %w", path, err)
	}
	return nil
}

// Check reads an entry from the files, bypassing the cache. The caller owns the entry's data.
//
// A corrupt entry results in a *CorruptError that names the file, but is not fatal to the node. raft.ErrLogNotFound
// means that the entry is not in the log or not on disk yet.
func (s *Store) Check(index uint64, out *raft.Log) error {
	for try := 1; ; try++ {
		if s.closed.Load() {
			return ErrClosed
		}
		if _, inLog := s.getCached(index, new(raft.Log)); !inLog || s.OnDisk(index) < index {
			return raft.ErrLogNotFound
		}
		if err := s.read(index, out); err == nil || try == readAttempts {
			return err
		}
	}
}

// read reads an entry from the files, verifies it and removes its CRC.
func (s *Store) read(index uint64, out *raft.Log) error {
	file := s.backend.file(index)
	return guard(file, func() error {
		var l raft.Log // the decoder of raft-boltdb leaves missing fields unchanged
		if err := s.backend.GetLog(index, &l); err != nil {
			return corrupt(file, index, err)
		}
		if reason := unseal(&l, index); reason != "" {
			return &CorruptError{File: file, Index: index, Reason: reason}
		}
		*out = l
		return nil
	})
}

const (
	// maxEntryBytes limits the size of an entry, because older versions cannot read larger ones.
	maxEntryBytes = 63 << 20
	// maxWriteBytes limits the total size of the entries that share one fsync. A larger entry is written on its own.
	maxWriteBytes = 16 << 20
)

// drain waits until all pending entries are on disk. The caller must hold s.writeMu.
func (s *Store) drain() error {
	if err := s.awaitChange(nil, func() bool { return len(s.pending) == 0 }); err != nil {
		return err
	}
	return s.usable()
}

// DeleteRange implements raft.LogStore. The range must be a prefix or a suffix of the log. A failed write is fatal to
// the node.
func (s *Store) DeleteRange(from, to uint64) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if err := s.drain(); err != nil {
		return err
	}
	first, last := s.first, s.last // s.mu is not needed, because these fields change only under writeMu
	switch {
	case last == 0 || from > to || to < first || from > last:
		return nil
	case from > first && to < last:
		return fmt.Errorf("cannot delete entries %d to %d from the middle of the log (%d to %d)", from, to, first, last)
	}
	if to >= last {
		newLast := uint64(0)
		if from > first {
			newLast = from - 1
		}
		if err := s.durable.lower(newLast); err != nil {
			return s.failedWrite("write "+s.durable.path, err)
		}
	}
	s.dropFromMemory(from, to) // done first, so that readers do not look for deleted entries in the files
	if err := s.backend.DeleteRange(from, to); err != nil {
		return s.failedWrite("truncate "+s.backend.file(from), err)
	}
	return nil
}

func (s *Store) dropFromMemory(from, to uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ages.drop(from, min(to, s.last))
	switch {
	case from <= s.first && to >= s.last:
		s.cache.clear()
		s.sizes = sizes{}
		s.first, s.last = 0, 0
	case to >= s.last:
		s.cache.dropFrom(from)
		s.sizes.dropFrom(from)
		s.last = from - 1
	default:
		s.cache.dropThrough(to)
		s.sizes.dropThrough(to)
		s.first = to + 1
	}
}

// RemoveSpares frees disk space by deleting the files that are kept for reuse. A failure is fatal to the node.
func (s *Store) RemoveSpares() error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if err := s.drain(); err != nil {
		return err
	}
	if err := s.backend.removeSpares(); err != nil {
		return s.failedWrite("remove files in "+s.cfg.Dir, err)
	}
	return nil
}

// Close writes the pending entries and closes the files. It is idempotent. Concurrent and later reads return ErrClosed.
// The caller must ensure that no write is in progress.
func (s *Store) Close() error {
	s.closeOnce.Do(func() {
		close(s.stopWriting)
		if s.writerDone != nil {
			<-s.writerDone
		}
		s.closed.Store(true)
		s.updateAndNotify(func() {})
		s.closeErr = errors.Join(s.backend.Close(), s.durable.close())
	})
	return s.closeErr
}
