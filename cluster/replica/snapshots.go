package replica

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// snapshotsDir is where raft.FileSnapshotStore puts its snapshots.
const snapshotsDir = "snapshots"

const (
	stateName = "state.bin"
	metaName  = "meta.json"
	// sumName holds the CRC32C of meta.json as eight hex digits. The library checksums only the state file.
	sumName = "meta.crc32c"
)

// snapshotStore wraps raft.FileSnapshotStore. A failed write of a snapshot stops the node.
type snapshotStore struct {
	raft.SnapshotStore
	dir   string
	fatal func(error)
	// onConfiguration is called with the Raft configuration of each new snapshot.
	onConfiguration func(index uint64, c raft.Configuration)
	// finalizeMu is held while a snapshot is finalized and old ones are removed. A replica may be taking its own
	// snapshot while it receives one from the leader.
	finalizeMu sync.Mutex
}

func openSnapshots(dir string, log hclog.Logger, fatal func(error), onConfiguration func(uint64, raft.Configuration)) (*snapshotStore, error) {
	s, err := raft.NewFileSnapshotStoreWithLogger(dir, keptSnapshots, log)
	if err != nil {
		return nil, fmt.Errorf("open snapshots of %s: %w", dir, err)
	}
	store := &snapshotStore{SnapshotStore: s, dir: filepath.Join(dir, snapshotsDir), fatal: fatal, onConfiguration: onConfiguration}
	return store, store.removeUnfinished()
}

// unfinishedExt is the suffix that hashicorp/raft gives to a snapshot that is being written.
const unfinishedExt = ".tmp"

// removeUnfinished removes the snapshots that a crash interrupted. The library never removes them.
func (s *snapshotStore) removeUnfinished() error {
	dirs, err := filepath.Glob(filepath.Join(s.dir, "*"+unfinishedExt))
	for _, dir := range dirs {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	if err != nil {
		return fmt.Errorf("remove unfinished snapshots: %w", err)
	}
	return nil
}

// removeOld removes the snapshots that are older than the newest one. It first renames each as if it were unfinished,
// because verifyListed would report a partly removed snapshot as corrupt.
func (s *snapshotStore) removeOld() error {
	s.finalizeMu.Lock()
	defer s.finalizeMu.Unlock()
	metas, err := s.listAll()
	if err != nil || len(metas) == 0 {
		return err
	}
	newest := metas[0]
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	// Remove the unlisted directories first, because verifyListed tolerates them only while keptSnapshots are listed.
	var unlisted, listed []fs.DirEntry
	for _, e := range entries {
		if slices.ContainsFunc(metas, func(m *raft.SnapshotMeta) bool { return m.ID == e.Name() }) {
			listed = append(listed, e)
		} else {
			unlisted = append(unlisted, e)
		}
	}
	for _, e := range slices.Concat(unlisted, listed) {
		// Use the name, because a crash may have interrupted the library after it removed meta.json.
		var term, index uint64
		if _, err := fmt.Sscanf(e.Name(), "%d-%d-", &term, &index); err != nil || e.Name() == newest.ID ||
			strings.HasSuffix(e.Name(), unfinishedExt) || term > newest.Term || term == newest.Term && index > newest.Index {
			continue
		}
		dir := filepath.Join(s.dir, e.Name())
		if err := disk.Rename(dir, dir+unfinishedExt); err != nil {
			return err
		}
		if err := os.RemoveAll(dir + unfinishedExt); err != nil {
			return err
		}
	}
	return nil
}

// List implements raft.SnapshotStore, but returns only the newest snapshot. Otherwise, if the FSM cannot restore the
// newest snapshot, the library would fall back to an older one, even though the log entries between the two may have
// been truncated.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.listAll()
	return metas[:min(len(metas), 1)], err
}

// listAll returns the snapshots that have a valid meta.json, newest first. Unlike the library, it returns an error
// instead of skipping a snapshot that it cannot open, for example for lack of file descriptors.
func (s *snapshotStore) listAll() ([]*raft.SnapshotMeta, error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	var metas []*raft.SnapshotMeta
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), unfinishedExt) {
			continue
		}
		b, err := os.ReadFile(filepath.Join(s.dir, e.Name(), metaName))
		if isSystemError(err) {
			return nil, err
		}
		var m raft.SnapshotMeta
		if err == nil && json.Unmarshal(b, &m) == nil && m.Version >= raft.SnapshotVersionMin && m.Version <= raft.SnapshotVersionMax {
			metas = append(metas, &m)
		}
	}
	slices.SortFunc(metas, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return metas, nil
}

// isSystemError reports whether a read failed for a reason unrelated to the file's content, such as a lack of file
// descriptors, memory or permissions.
func isSystemError(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	return ok && errno != syscall.ENOENT && errno != syscall.EIO
}

// asCorrupt converts a read error to a *raftlog.CorruptError, unless it is a system error.
func asCorrupt(file string, err error) error {
	if isSystemError(err) {
		return fmt.Errorf("read %s: %w", file, err)
	}
	return &raftlog.CorruptError{File: file, Reason: err.Error()}
}

// newestPath returns the path of the newest snapshot's state file, or "" if there is no snapshot.
func (s *snapshotStore) newestPath() string {
	metas, err := s.List()
	if err != nil || len(metas) == 0 {
		return ""
	}
	return filepath.Join(s.dir, metas[0].ID, stateName)
}

// Create implements raft.SnapshotStore. It defers creating the files until the first write, which for a shard may come
// much later.
func (s *snapshotStore) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, confIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	create := func() (raft.SnapshotSink, error) { return s.SnapshotStore.Create(v, index, term, c, confIndex, t) }
	return &snapshotSink{create: create, store: s, confIndex: confIndex, conf: c}, nil
}

func (s *snapshotStore) writeFailed(err error) error {
	err = fmt.Errorf("write a snapshot in %s: %w", s.dir, err)
	if !disk.OutOfDescriptors(err) { // Running out of file descriptors is transient, so the snapshot is retried.
		s.fatal(err)
	}
	return err
}

// errSuperseded means that the leader sent a newer snapshot while a local snapshot was being written. Raft must not
// record the local snapshot as its latest, because that snapshot and the log entries after it may already be deleted.
var errSuperseded = errors.New("superseded by a newer snapshot")

type snapshotSink struct {
	create    func() (raft.SnapshotSink, error)
	sink      raft.SnapshotSink // nil before the first write
	store     *snapshotStore
	confIndex uint64
	conf      raft.Configuration
	closed    bool
}

// ID implements raft.SnapshotSink. It is empty until the first write.
func (s *snapshotSink) ID() string {
	if s.sink == nil {
		return ""
	}
	return s.sink.ID()
}

// Write implements io.Writer.
func (s *snapshotSink) Write(p []byte) (n int, err error) {
	if s.sink == nil {
		s.sink, err = s.create()
	}
	if err == nil {
		n, err = s.sink.Write(p)
	}
	if err != nil {
		err = s.store.writeFailed(err)
	}
	return n, err
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	if s.sink == nil {
		return nil
	}
	return s.sink.Cancel()
}

// Close implements io.Closer.
func (s *snapshotSink) Close() error {
	if s.closed {
		return nil
	}
	if _, err := s.Write(nil); err != nil { // Create the files even for an empty snapshot.
		return err
	}
	s.closed = true
	s.store.finalizeMu.Lock()
	defer s.store.finalizeMu.Unlock()
	if err := s.sink.Close(); err != nil {
		return s.store.writeFailed(err)
	}
	if metas, err := s.store.List(); err != nil || len(metas) == 0 {
		return s.store.writeFailed(errors.Join(errors.New("the new snapshot is missing from the snapshot list"), err))
	} else if metas[0].ID != s.ID() {
		return fmt.Errorf("%s: %w", s.ID(), errSuperseded)
	}
	if err := s.store.writeSum(s.ID()); err != nil {
		return s.store.writeFailed(err)
	}
	s.store.onConfiguration(s.confIndex, s.conf)
	return nil
}

// writeSum writes the checksum of meta.json. If the node crashes before that write, verifyMeta later skips the checksum
// comparison.
func (s *snapshotStore) writeSum(id string) error {
	dir := filepath.Join(s.dir, id)
	sum, err := metaSum(dir)
	if err != nil {
		return err
	}
	return disk.WriteFile(filepath.Join(dir, sumName), []byte(sum), 0o640)
}

func metaSum(dir string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dir, metaName))
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%08x", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))), nil
}

// verifyMeta checks a snapshot's meta.json against its checksum and its directory name.
func (s *snapshotStore) verifyMeta(m *raft.SnapshotMeta) error {
	dir := filepath.Join(s.dir, m.ID)
	want, err := os.ReadFile(filepath.Join(dir, sumName))
	if errors.Is(err, os.ErrNotExist) {
		want, err = nil, nil
	}
	if err != nil {
		return err
	}
	got, err := metaSum(dir)
	if err != nil {
		return err
	}
	if want != nil && string(want) != got {
		return &raftlog.CorruptError{File: filepath.Join(dir, metaName), Reason: fmt.Sprintf("checksum mismatch: stored %s, computed %s", want, got)}
	}
	if !strings.HasPrefix(m.ID, fmt.Sprintf("%d-%d-", m.Term, m.Index)) {
		return &raftlog.CorruptError{File: filepath.Join(dir, metaName), Reason: "term and index do not match the directory name"}
	}
	return nil
}

// reread makes verify read from the disk instead of the page cache.
func (s *snapshotStore) reread() error {
	return filepath.WalkDir(s.dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			err = disk.Reread(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // The snapshot was replaced in the meantime.
		}
		return err
	})
}

// verify reads the entire newest snapshot from disk and returns its index and term, or zeros if there is none. Raft
// would skip an unreadable snapshot, but verify reports it as corrupt.
func (s *snapshotStore) verify() (index, term uint64, err error) {
	if err := s.reread(); err != nil {
		return 0, 0, fmt.Errorf("read the snapshots in %s: %w", s.dir, err)
	}
	metas, err := s.listAll()
	if err != nil {
		return 0, 0, asCorrupt(s.dir, err)
	}
	if err := s.verifyListed(metas); err != nil {
		return 0, 0, err
	}
	if len(metas) == 0 {
		return 0, 0, nil
	}
	if err := s.verifyMeta(metas[0]); err != nil {
		return 0, 0, err
	}
	meta, r, err := s.Open(metas[0].ID)
	if err == nil {
		_, err = io.Copy(io.Discard, r)
		err = errors.Join(err, r.Close())
	}
	if err != nil {
		return 0, 0, asCorrupt(filepath.Join(s.dir, metas[0].ID), err)
	}
	s.onConfiguration(meta.ConfigurationIndex, meta.Configuration)
	return meta.Index, meta.Term, nil
}

// verifyListed checks that no snapshot directory was skipped because of an unreadable meta.json.
func (s *snapshotStore) verifyListed(metas []*raft.SnapshotMeta) error {
	listed := make(map[string]bool, len(metas))
	for _, m := range metas {
		listed[m.ID] = true
	}
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return asCorrupt(s.dir, err)
	}
	for _, e := range entries {
		if e.IsDir() && !strings.HasSuffix(e.Name(), unfinishedExt) && !listed[e.Name()] && len(listed) < keptSnapshots {
			return &raftlog.CorruptError{File: filepath.Join(s.dir, e.Name()), Reason: "the snapshot is unreadable"}
		}
	}
	return nil
}
