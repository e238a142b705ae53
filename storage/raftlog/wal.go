package raftlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/disk"
)

// OpenWAL opens a store whose log is a WAL of segment files.
func OpenWAL(cfg Config) (*Store, error) {
	s, err := newStore(cfg, metaName)
	if err != nil {
		return nil, err
	}
	w := &wal{dir: cfg.Dir, disk: s.cfg.Disk, segmentBytes: int64(s.cfg.SegmentBytes), recordTime: s.cfg.recordTime, monitor: cfg.Writes}
	if err = guard(s.stableFile, w.open); err != nil {
		return nil, errors.Join(corrupt(cfg.Dir, 0, err), w.Close(), s.durable.close())
	}
	return s.finishOpen(w, disk.Sync(s.stableFile))
}

// maxSpares limits the number of segment files that are kept for reuse. A shard checkpoint frees about this many.
const maxSpares = 16

// wal is a log that is stored in segment files (docs/internals/format/log-segment.md). New entries go to the last
// segment. When all entries of a segment are deleted, its file is reused, because writing to newly allocated blocks
// requires additional file system metadata updates.
//
// Reads are safe at any time. Only one goroutine at a time may append or delete entries.
type wal struct {
	dir          string
	disk         Disk
	segmentBytes int64
	recordTime   func(*raft.Log) (unixMs int64, ok bool)
	monitor      *WriteMonitor
	meta         *walMeta
	nextID       uint64
	spares       []spare

	mu       sync.RWMutex // guards segments and their fields; never held during I/O
	segments []*segment
}

// spare is a segment file that is kept for reuse.
type spare struct {
	path    string
	highest uint64 // highest index of the stale entries in the file
	bytes   int64  // position up to which the file holds stale entries
}

var _ backend = (*wal)(nil)

// open recovers the log after a shutdown or a crash, in these steps:
//
//  1. Load the list of segments from the database. The list is authoritative, because setSegments commits it before any
//     file is created or removed.
//  2. Scan each segment up to its last valid commit frame (segment.open). A sealed segment must contain all of its
//     entries.
//  3. In the last segment, treat invalid data after that frame as a torn write, and discard it. If a complete write
//     follows the invalid data, report corruption instead.
//  4. Create the last segment's file if the crash happened before it was created.
//  5. Remove the segment files that are not in the list.
//
// Invariant: every write is synced before the next one starts, so a crash can tear only the last write, and that write
// was never acknowledged. A scan cannot tell a torn write from later corruption of the last write, so Store.Verify also
// compares the end of the log with the durable index.
func (w *wal) open() (err error) {
	if w.meta, err = openWALMeta(filepath.Join(w.dir, metaName), w.disk); err != nil {
		return err
	}
	st, err := w.meta.load()
	if err != nil {
		return err
	}
	w.nextID = st.NextSegmentID
	var buf []byte
	for i, info := range st.Segments {
		s := w.newSegment(info)
		w.segments = append(w.segments, s)
		tail := i == len(st.Segments)-1
		if info.sealed() == tail {
			return &CorruptError{File: w.meta.path, Index: info.BaseIndex, Reason: "invalid segment list: the last segment must be the only unsealed one"}
		}
		if err = s.open(w.disk, &buf, w.recordTime); tail && errors.Is(err, os.ErrNotExist) {
			err = w.create(s) // the process crashed before it created the file
		}
		if err != nil {
			return corrupt(s.path, info.BaseIndex, err)
		}
	}
	return w.removeUnlisted()
}

// removeUnlisted removes the segment files that are not part of the log.
func (w *wal) removeUnlisted() error {
	files, err := os.ReadDir(w.dir)
	for _, f := range files {
		path := filepath.Join(w.dir, f.Name())
		if filepath.Ext(path) == segmentExt && !slices.ContainsFunc(w.segments, func(s *segment) bool { return s.path == path }) {
			err = errors.Join(err, w.disk.Remove(path))
		}
	}
	return err
}

// find returns the last segment that starts at or before index. The caller must hold w.mu.
func (w *wal) find(index uint64) *segment {
	for _, s := range slices.Backward(w.segments) {
		if index >= s.BaseIndex {
			return s
		}
	}
	return nil
}

// file implements backend.
func (w *wal) file(index uint64) string {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if s := w.find(index); s != nil {
		return s.path
	}
	return w.dir
}

// files implements backend.
func (w *wal) files() []string {
	w.mu.RLock()
	defer w.mu.RUnlock()
	var files []string
	for _, s := range w.segments {
		files = append(files, s.path)
	}
	return files
}

// visit implements backend, using the results of the scans in open.
func (w *wal) visit(first, last uint64, fn func(index uint64, e scannedEntry) error) error {
	index := first
	for _, s := range w.segments {
		for ; index >= s.BaseIndex && index <= min(last, s.last()); index++ {
			if err := fn(index, s.scanned[index-s.BaseIndex]); err != nil {
				return err
			}
		}
		s.scanned = nil
	}
	if index <= last {
		return &CorruptError{File: w.dir, Index: index, Reason: "no segment contains the entry"}
	}
	return nil
}

// FirstIndex implements backend.
func (w *wal) FirstIndex() (uint64, error) {
	if last, _ := w.LastIndex(); last == 0 {
		return 0, nil
	}
	return w.segments[0].MinIndex, nil
}

// LastIndex implements backend.
func (w *wal) LastIndex() (uint64, error) {
	for _, s := range slices.Backward(w.segments) {
		if last := s.last(); last > 0 {
			return last, nil
		}
	}
	return 0, nil
}

// GetLog implements backend. The segment may be deleted and its file reused during the read. The caller detects this
// through a wrong CRC or index.
func (w *wal) GetLog(index uint64, out *raft.Log) error {
	s, from, to := w.locate(index)
	if s == nil {
		return raft.ErrLogNotFound
	}
	return s.read(from, to, out)
}

// readData fills dst with the data of an entry, starting at position at.
func (w *wal) readData(index uint64, at int, dst []byte) error {
	s, from, to := w.locate(index)
	if s == nil {
		return raft.ErrLogNotFound
	}
	return s.readData(from, to, at, dst)
}

// locate returns the segment of an entry and its span there, or nil if the WAL does not have the entry.
func (w *wal) locate(index uint64) (s *segment, from, to int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if s = w.find(index); s == nil || index < s.MinIndex || index > s.last() {
		return nil, 0, 0
	}
	from, to = s.span(index)
	return s, from, to
}

// StoreLogs implements backend.
func (w *wal) StoreLogs(logs []*raft.Log) error {
	for i, l := range logs {
		if l.Index != logs[0].Index+uint64(i) {
			return fmt.Errorf("entries are not contiguous: %d follows %d", l.Index, logs[i-1].Index)
		}
	}
	fr := encodeFrames(logs)
	defer fr.release()
	tail, err := w.tailFor(logs[0].Index, int64(fr.bytes()))
	if err != nil {
		return err
	}
	from, end, err := tail.write(fr)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	tail.recordWrite(fr, from, end)
	return nil
}

// tailFor returns the segment for a write that starts at index. It starts a new segment if the write does not fit in
// the last one.
func (w *wal) tailFor(index uint64, bytes int64) (*segment, error) {
	last, _ := w.LastIndex()
	if last > 0 && index != last+1 {
		return nil, fmt.Errorf("entry %d does not follow entry %d", index, last)
	}
	if n := len(w.segments); n > 0 {
		if tail := w.segments[n-1]; tail.BaseIndex == index || tail.last() > 0 && tail.end+bytes+2*frameHeaderBytes <= w.segmentBytes {
			return tail, nil
		}
	}
	if err := w.setSegments(append(w.sealedSegments(), w.nextSegment(index))); err != nil {
		return nil, err
	}
	return w.segments[len(w.segments)-1], nil
}

// sealedSegments returns the descriptions of the non-empty segments, with the last one sealed.
func (w *wal) sealedSegments() []segmentInfo {
	var infos []segmentInfo
	for _, s := range w.segments {
		if last := s.last(); last > 0 {
			info := s.segmentInfo
			info.seal(last)
			infos = append(infos, info)
		}
	}
	return infos
}

// nextSegment allocates an id for a new segment that starts at index base.
func (w *wal) nextSegment(base uint64) segmentInfo {
	w.nextID++
	return segmentInfo{
		ID: w.nextID - 1, BaseIndex: base, MinIndex: base, Codec: segmentCodec, CreateTime: time.Now(), SizeLimit: uint32(w.segmentBytes),
	}
}

func (w *wal) newSegment(info segmentInfo) *segment {
	return &segment{segmentInfo: info, path: filepath.Join(w.dir, info.fileName())}
}

// setSegments replaces the log's list of segments with infos. It commits the list to the database before it creates or
// retires any file. After a crash in between, open creates the missing file and removes the unlisted ones.
func (w *wal) setSegments(infos []segmentInfo) error {
	if err := w.meta.commit(walState{NextSegmentID: w.nextID, Segments: infos}); err != nil {
		return err
	}
	segments := make([]*segment, len(infos))
	for i, info := range infos {
		if at := slices.IndexFunc(w.segments, func(s *segment) bool { return s.ID == info.ID }); at >= 0 {
			segments[i] = w.segments[at]
			continue
		}
		segments[i] = w.newSegment(info)
		if err := w.create(segments[i]); err != nil {
			return err
		}
	}
	old := w.segments
	w.mu.Lock()
	w.segments = segments
	for i, info := range infos {
		segments[i].segmentInfo = info
	}
	w.mu.Unlock()
	var err error
	for _, s := range old {
		if !slices.Contains(segments, s) {
			err = errors.Join(err, w.retire(s))
		}
	}
	return errors.Join(err, w.trimSpares(maxSpares))
}

// retire keeps the file of a deleted segment for reuse. It erases the header first, because older versions would fail
// to open a file whose header does not match its name.
func (w *wal) retire(s *segment) error {
	_, err := s.file.WriteAt(zeros[:], 0)
	w.spares = append(w.spares, spare{path: s.path, highest: s.BaseIndex + uint64(len(s.positions)) - 1, bytes: max(s.end, s.staleEnd)})
	return errors.Join(err, s.file.Close())
}

// removeSpares implements backend.
func (w *wal) removeSpares() error { return w.trimSpares(0) }

// trimSpares deletes oversized spare files and retains at most keep of the others. It deletes all spares if less than
// 10% of the disk is free, or if the free space is unknown.
func (w *wal) trimSpares(keep int) error {
	if len(w.spares) == 0 {
		return nil
	}
	if space, err := disk.StatSpace(w.dir); err != nil || space.Free < space.Size/10 {
		keep = 0
	}
	var err error
	w.spares = slices.DeleteFunc(w.spares, func(sp spare) bool {
		if keep > 0 && sp.bytes <= w.segmentBytes {
			keep--
			return false
		}
		err = errors.Join(err, w.disk.Remove(sp.path))
		return true
	})
	return err
}

// create creates the file for an empty segment, or reuses a spare. A spare qualifies only if all of its stale entries
// have lower indexes than the new segment, so that a scan can never mistake them for new entries.
func (w *wal) create(s *segment) (err error) {
	i := slices.IndexFunc(w.spares, func(sp spare) bool { return sp.highest < s.BaseIndex })
	if i < 0 {
		s.file, err = w.disk.Create(s.path, w.segmentBytes)
		w.monitor.countSegment(false)
		return err
	}
	w.monitor.countSegment(true)
	sparePath := w.spares[i].path
	s.staleEnd = w.spares[i].bytes
	w.spares = slices.Delete(w.spares, i, i+1)
	if err = w.disk.Rename(sparePath, s.path); err != nil {
		return err
	}
	s.file, err = w.disk.OpenFile(s.path, os.O_RDWR, 0)
	return err
}

// DeleteRange implements backend.
func (w *wal) DeleteRange(from, to uint64) error {
	if last, _ := w.LastIndex(); to < last {
		return w.setSegments(w.segmentsAfter(to))
	}
	infos := slices.DeleteFunc(w.sealedSegments(), func(i segmentInfo) bool { return i.MinIndex >= from })
	if len(infos) > 0 {
		infos[len(infos)-1].seal(from - 1)
		infos = append(infos, w.nextSegment(from))
	}
	return w.setSegments(infos)
}

// segmentsAfter returns the segments that remain when the entries up to and including index are deleted. index must be
// lower than the last index.
func (w *wal) segmentsAfter(index uint64) []segmentInfo {
	var infos []segmentInfo
	for _, s := range w.segments {
		if last := s.last(); last == 0 || last > index {
			infos = append(infos, s.segmentInfo)
		}
	}
	infos[0].MinIndex = max(infos[0].MinIndex, index+1)
	return infos
}

// Set implements backend.
func (w *wal) Set(key, val []byte) error { return w.meta.set(key, val) }

// Get implements backend.
func (w *wal) Get(key []byte) ([]byte, error) { return w.meta.get(key) }

// Close implements backend.
func (w *wal) Close() error {
	w.mu.Lock()
	segments := w.segments
	w.segments = nil
	w.mu.Unlock()
	var err error
	for _, s := range segments {
		err = errors.Join(err, s.close())
	}
	return errors.Join(err, w.meta.close())
}
